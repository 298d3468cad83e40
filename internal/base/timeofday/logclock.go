package timeofday

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

const (
	// maxStandstill is the longest that a log's time stands still to wait for the cluster time. It covers two leaders whose
	// clocks err in opposite directions.
	maxStandstill = 2 * Tolerance
	// leadPrecision is the smallest change of a lead. Keeping the lead constant in between makes converting a time to
	// log time and back exact.
	leadPrecision = 10 * time.Millisecond
)

// IsAhead reports whether a log with the given last append time is too far ahead to wait for the cluster time.
func IsAhead(last, now ident.Timestamp) bool { return last > now.Add(maxStandstill) }

// Lead is how far a log's time is ahead of the cluster time, in microseconds.
type Lead int64

// ToLog converts an expiry from cluster time to log time. Zero, for no expiry, stays zero.
func (l Lead) ToLog(t ident.Timestamp) ident.Timestamp {
	if t <= 0 {
		return t
	}
	return max(t, t+ident.Timestamp(l)) // the sum may overflow
}

// FromLog is the inverse of ToLog.
func (l Lead) FromLog(t ident.Timestamp) ident.Timestamp {
	if t <= 0 {
		return t
	}
	return max(t-ident.Timestamp(l), 1)
}

// LogClock is the clock of a range's leader. The zero value is the clock of a new leader.
//
// Log time is normally the cluster time. It cannot follow a step back, because expired values would return, so it then
// continues from where it was. It runs at full speed until the last key has expired, and after that at half speed until
// the cluster time has caught up. Standing still would catch up sooner, but no producer or message ID would expire.
type LogClock struct {
	lead Lead
	// mark is a recent log time, or 0, and markedAt the elapsed time at that moment.
	mark     ident.Timestamp
	markedAt time.Duration
}

// Lead returns the lead as of the last call of Now.
func (c *LogClock) Lead() Lead { return c.lead }

// Now returns the log time, given the cluster time, the log's last append time and the latest expiry of its keys. It
// rarely calls elapsed unless the log is ahead.
func (c *LogClock) Now(now, last, lastExpiry ident.Timestamp, elapsed func() time.Duration) ident.Timestamp {
	if c.lead == 0 && !IsAhead(last, now) {
		if now = max(now, last); !within(now, c.mark, leadPrecision) {
			c.mark, c.markedAt = now, elapsed()
		}
		return now
	}
	if c.mark == 0 {
		c.mark, c.markedAt = last, elapsed()
	}
	passed := (elapsed() - c.markedAt).Truncate(2 * time.Microsecond) // so that half of it is a whole timestamp
	full := min(max(lastExpiry, c.mark), c.mark.Add(passed)).Sub(c.mark)
	c.mark, c.markedAt = c.mark.Add(full+(passed-full)/2), c.markedAt+passed
	if c.mark <= now {
		c.mark, c.lead = now, 0
	} else if !within(c.mark, now+ident.Timestamp(c.lead), leadPrecision) {
		c.lead = Lead(c.mark - now)
	}
	return max(now+ident.Timestamp(c.lead), last)
}
