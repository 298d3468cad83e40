package coord

import "time"

// SessionClock is the clock for members' session timeouts. It stops while a tick is overdue, because a paused
// broker receives no heartbeats and must not expire sessions for that reason.
type SessionClock struct {
	// interval is the expected time between ticks. ticked is the real time of the last tick, and counted is the
	// session clock's reading at that tick.
	interval time.Duration
	ticked   time.Time
	counted  time.Duration
}

// NewSessionClock returns a clock at zero that expects a Tick at the given interval.
func NewSessionClock(every time.Duration) SessionClock {
	return SessionClock{interval: every, ticked: time.Now()}
}

// Now returns the time that the clock has counted.
func (c *SessionClock) Now() time.Duration { return c.counted + min(time.Since(c.ticked), c.interval) }

// Tick lets the clock run for another interval.
func (c *SessionClock) Tick() { c.counted, c.ticked = c.Now(), time.Now() }
