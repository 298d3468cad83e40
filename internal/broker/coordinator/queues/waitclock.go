package queues

import (
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// WaitClock keeps WaitedMs up to date for a claim that a broker sends more than once. The zero value always reports 0.
type WaitClock struct {
	before uint32
	start  time.Time
}

// StartWaitClock returns the clock of a claim that has just arrived.
func StartWaitClock(m *quirev1.ClaimRequest) WaitClock {
	if m.WaitMs == 0 { // a slow failover must not cost it its only chance
		return WaitClock{before: m.WaitedMs}
	}
	return WaitClock{m.WaitedMs, time.Now()}
}

// WaitedMs returns the value for the next request.
func (c WaitClock) WaitedMs() uint32 {
	if c.start.IsZero() {
		return c.before
	}
	return c.before + uint32(time.Since(c.start).Milliseconds())
}
