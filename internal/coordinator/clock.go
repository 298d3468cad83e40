package coordinator

import "time"

// sessionClock measures how long members are silent. It stops while a tick is overdue: a broker that is paused
// hears nobody, and that is not to end their sessions.
type sessionClock struct {
	// every is the time between two ticks. The last one was at ticked, when the clock showed counted.
	every   time.Duration
	ticked  time.Time
	counted time.Duration
}

func newSessionClock(every time.Duration) sessionClock {
	return sessionClock{every: every, ticked: time.Now()}
}

func (c *sessionClock) now() time.Duration { return c.counted + min(time.Since(c.ticked), c.every) }

func (c *sessionClock) tick() { c.counted, c.ticked = c.now(), time.Now() }
