package eventloop

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSpinBacksOffAfterLongWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s spin
		// polled runs a series of equally long waits and returns how many of them spun.
		polled := func(waits int, each time.Duration) (n int) {
			for range waits {
				began := time.Now()
				s.until(func() bool {
					<-time.After(spinDuration / 10)
					return time.Since(began) >= each
				})
				if took := time.Since(began); took > spinDuration {
					t.Fatalf("spun for %v, want at most spinDuration", took)
				} else if took > 0 {
					n++
				}
			}
			return n
		}
		if n := polled(10_000, time.Millisecond); n > 10 {
			t.Errorf("%d of 10,000 long waits are polled", n)
		}
		polled(maxSkipped, spinDuration/2)
		if n := polled(100, spinDuration/2); n != 100 {
			t.Errorf("%d of 100 short waits are polled", n)
		}
	})
}
