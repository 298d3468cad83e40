package transport

import "time"

// A client that asks one thing after the other is back within some 50 µs. To fall asleep and be woken in that time takes longer, and
// no less processor time, than to poll.

const (
	// spinFor is how long a loop polls before it sleeps.
	spinFor = 100 * time.Microsecond
	// maxSkipped is how often it sleeps at once after that was in vain again and again.
	maxSkipped = 4096
)

// spin decides when to poll before a wait.
type spin struct {
	// backoff is how many waits go without after the next failure, skip how many still do.
	backoff, skip int
}

// until calls ready until that says true, for a short time and if that has been of use lately.
func (s *spin) until(ready func() bool) bool {
	if s.skip > 0 {
		s.skip--
		return false
	}
	done, soon := false, true
	for began := time.Now(); soon && !done; soon = time.Since(began) < spinFor {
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
