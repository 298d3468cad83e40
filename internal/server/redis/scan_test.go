package redis

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
)

func TestScanContinuesThroughAnyBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		first, faulty := newFaultyServer(t, broker)
		clients := []*pipeClient{first, newServer(t, Config{Service: serviceOf(broker)})}
		var want, got []string
		mset := "mset"
		for i := range 3000 {
			want = append(want, fmt.Sprintf("k%04d", i))
			mset += " " + want[i] + " v"
		}
		first.expect(mset, "OK")
		for i := range 150 {
			want = append(want, fmt.Sprintf("s%04d", i))
			first.expect("xadd "+want[len(want)-1]+" 1-1 f v", "1-1")
		}
		pages, calls := 0, 0
		faulty.setHook(func(string, string) error { pages++; return nil })
		for cursor := "0"; calls == 0 || cursor != "0" && calls < 100; calls++ {
			if calls == 11 {
				clients[1] = newServer(t, Config{Service: serviceOf(broker)}) // a restart
			}
			fields := strings.Fields(strings.NewReplacer("[", "", "]", "").Replace(clients[calls%2].do("scan " + cursor + " count 100")))
			cursor, got = fields[0], append(got, fields[1:]...)
			if _, err := strconv.ParseUint(cursor, 10, 53); err != nil {
				t.Fatal(err)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %d keys in %d calls, want each of %d keys once", len(got), calls, len(want))
		}
		if pages > 2*calls {
			t.Errorf("one broker read %d pages for half of %d calls", pages, calls)
		}
	})
}

func TestScanOfSmallDatabaseTakesOneCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		c.fill()
		c.expect("scan 0", "[0 [a b s t]]")
	})
}
