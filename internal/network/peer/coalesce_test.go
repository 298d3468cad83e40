package peer

import (
	"slices"
	"testing"
	"testing/synctest"
)

func TestBufferedBulkRequestsAreCoalesced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events := make(chan string, 10)
		a, b := pair(t, newNetwork(), func(c *Config) {
			c.Coalesce = func(dispatch func()) {
				events <- "begin"
				dispatch()
				events <- "end"
			}
		})
		b.serve = func(_ Remote, m Message, _ func(Message, error)) { events <- string(m.Body) }
		var stream []byte
		for _, body := range []string{"one", "two", "three", "partial"} {
			stream = append(stream, (&frame{kind: request, id: 1, Message: Message{Body: []byte(body)}}).encode()...)
		}
		expect := func(sent []byte, want ...string) {
			t.Helper()
			if _, err := a.conn(b.self.Store, Bulk).nc.Write(sent); err != nil {
				t.Fatal(err)
			}
			var got []string
			for synctest.Wait(); len(events) > 0; {
				got = append(got, <-events)
			}
			if !slices.Equal(got, want) {
				t.Errorf("got events %q, want %q", got, want)
			}
		}
		// The group must end without waiting for the rest of an incomplete request.
		expect(stream[:len(stream)-1], "begin", "one", "two", "three", "end")
		expect(stream[len(stream)-1:], "partial")
	})
}
