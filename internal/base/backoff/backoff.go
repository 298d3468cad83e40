// Package backoff computes exponentially growing delays between attempts. It neither sleeps nor adds jitter, so cores can use it.
package backoff

import "time"

// Policy is a delay that starts at Min and doubles with each failure, up to Max.
type Policy struct {
	Min, Max time.Duration
}

// Next returns the delay that follows previous, which is zero before the first failure.
func (p Policy) Next(previous time.Duration) time.Duration { return min(max(2*previous, p.Min), p.Max) }

// Delay returns the delay after the given number of consecutive failures, counting from 1.
func (p Policy) Delay(failures int) time.Duration {
	doublings := max(failures-1, 0)
	if p.Min > p.Max>>doublings {
		return p.Max
	}
	return p.Min << doublings
}
