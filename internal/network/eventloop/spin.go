package eventloop

import "time"

// A client that sends requests one at a time sends the next within about 50 µs. Sleeping and being woken for
// such a short time has higher latency than busy-polling, and uses no less CPU.

const (
	// spinDuration is how long a loop busy-polls before it sleeps.
	spinDuration = 100 * time.Microsecond
	// maxSkipped limits the backoff of busy-polling: after it has repeatedly found no data, at most this many
	// waits go straight to sleep.
	maxSkipped = 4096
)

// spin is an adaptive busy-wait that backs off exponentially when spinning does not pay off.
type spin struct {
	// backoff is how many waits will go straight to sleep if the next busy-poll finds nothing. skip is how many
	// more waits must do so before busy-polling is tried again.
	backoff, skip int
}

// until calls the ready callback repeatedly for up to spinDuration, and reports whether it returned true. While
// backing off after unsuccessful attempts, it returns false immediately.
func (s *spin) until(ready func() bool) bool {
	if s.skip > 0 {
		s.skip--
		return false
	}
	done, soon := false, true
	for began := time.Now(); soon && !done; soon = time.Since(began) < spinDuration {
		if done = ready(); !done {
			yieldProcessor()
		}
	}
	if soon {
		s.backoff /= 2
	} else {
		s.skip, s.backoff = s.backoff, min(4*s.backoff+1, maxSkipped)
	}
	return done
}
