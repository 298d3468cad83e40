package membership

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/status"
)

// A peer that wakes from a pause reads the last messages of this node's previous process, and rejects the new one for a moment.
func TestOnlyContinuousRejectionStopsNode(t *testing.T) {
	for interval, stops := range map[time.Duration]bool{500 * time.Millisecond: true, 2 * time.Second: true, 7 * time.Second: false} {
		synctest.Test(t, func(t *testing.T) {
			c := &Cluster{rejected: make(chan error, 1)}
			for start := time.Now(); time.Since(start) < 2*rejectionTimeout; time.Sleep(interval) {
				c.onConnectError(status.New(status.DataLocked, "in use"))
				if len(c.Refused()) > 0 && time.Since(start) <= rejectionTimeout {
					t.Fatalf("rejected every %v, the node stops after %v already", interval, time.Since(start))
				}
			}
			if stopped := len(c.Refused()) > 0; stopped != stops {
				t.Errorf("rejected every %v: stopped = %v, want %v", interval, stopped, stops)
			}
		})
	}
}
