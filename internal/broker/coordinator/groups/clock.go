package groups

import "time"

// sessionClock is the clock for members' session timeouts. It stops while a tick is overdue, because a paused
// broker receives no heartbeats and must not expire sessions for that reason.
type sessionClock struct {
	// interval is the expected time between ticks. ticked is the real time of the last tick, and counted is the
	// session clock's reading at that tick.
	interval time.Duration
	ticked   time.Time
	counted  time.Duration
}

func newSessionClock(every time.Duration) sessionClock {
	return sessionClock{interval: every, ticked: time.Now()}
}

func (c *sessionClock) now() time.Duration { return c.counted + min(time.Since(c.ticked), c.interval) }

func (c *sessionClock) tick() { c.counted, c.ticked = c.now(), time.Now() }
