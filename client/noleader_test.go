package client

import (
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/status"
)

func TestReadYieldsRecordsWhileEndIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		done := make(chan []string, 1)
		go func() {
			var got []string
			defer func() { done <- got }()
			r, err := c.Read(t.Context(), "orders", FromStart())
			if err != nil {
				t.Error(err)
				return
			}
			for rec, err := range r.All() {
				if err != nil {
					t.Error(err)
				}
				got = append(got, string(rec.Value))
			}
		}()

		b := n.accept()
		id, req := b.fetch()
		for req.Start.GetEnd() {
			b.refuse(id, status.Unavailable, "the range has no leader")
			id, req = b.fetch()
		}
		b.deliver(id, 0, "a", "b")
		id, _ = b.fetch()
		b.refuse(id, status.Unavailable, "the range has no leader")
		id, req = b.fetch()
		want(t, req.Start.GetCursor(), tokenAt(2))
		b.atEnd(id, 2)
		want(t, <-done, []string{"a", "b"})
	})
}
