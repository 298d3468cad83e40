package eventloop

import "time"

// A client that sends requests one at a time sends the next within about 50 µs. Sleeping and being woken for
// such a short time has higher latency than busy-polling, and uses no less CPU.

const (
	// spinDuration is how long a loop busy-polls before it sleeps.
	spinDuration = 100 * time.Microsecond
	// maxSkipped is the maximum number of waits that skip spinning after repeated unsuccessful spins.
	maxSkipped = 4096
)

// spin is an adaptive busy-wait that backs off exponentially when spinning does not pay off.
type spin struct {
	// backoff is the number of waits to skip after the next unsuccessful spin. skip is the number still to be
	// skipped.
	backoff, skip int
}

// until polls ready for up to spinDuration and reports whether it returned true. While backing off, it returns
// false immediately.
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
