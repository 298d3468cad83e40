package repair

import (
	"time"

	"github.com/quirelog/quire/internal/base/backoff"
)

// retryBackoff is the delay after a failed copy.
var retryBackoff = backoff.Policy{Min: time.Second, Max: time.Minute}

// missingSegment is the schedule for copying a segment that this store lacks.
type missingSegment struct {
	// due is the earliest time of the next attempt.
	due time.Time
	// delay is the current backoff between attempts to copy the segment, or zero if no attempt has failed.
	delay time.Duration
	// members is the value of Members.Reachability when the last failed attempt began.
	members uint64
}

// ready reports whether to attempt the copy. A change of the live nodes or a new connection ends the delay after a
// failure, because the node that has the segment may be back.
func (m missingSegment) ready(now time.Time, members uint64) bool {
	return !now.Before(m.due) || m.delay > 0 && members != m.members
}

// failed returns the segment's retry state after a failed copy, with a longer backoff.
func (m missingSegment) failed(now time.Time, members uint64) missingSegment {
	delay := retryBackoff.Next(m.delay)
	if members != m.members {
		delay = retryBackoff.Min
	}
	return missingSegment{due: now.Add(delay), delay: delay, members: members}
}
