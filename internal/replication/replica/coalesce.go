package replica

import (
	"sync"
	"sync/atomic"
)

// flushBatch collects the ranges whose disk writes and messages are held back until a running Host.Coalesce
// call ends.
type flushBatch struct {
	// calls counts the running calls. It decreases only with mu held, so a range that is added while it is positive is flushed.
	calls atomic.Int32

	mu     sync.Mutex
	ranges []*Driver
}

// Coalesce calls f, which must not block. Appends made in the meantime are written and replicated after f
// returns, so that each range can send them in one message.
func (h *Host) Coalesce(f func()) {
	g := &h.flushBatch
	g.calls.Add(1)
	f()
	g.mu.Lock()
	g.calls.Add(-1)
	ranges := append(make([]*Driver, 0, 16), g.ranges...) // a few ranges fit on the stack
	clear(g.ranges)
	g.ranges = g.ranges[:0]
	g.mu.Unlock()
	for _, r := range ranges {
		r.Lock()
		r.flushDeferred = false
		r.FlushAndUnlock()
	}
}

// UnlockAfterAppend releases the range's lock and starts its pending disk writes and messages, like
// FlushAndUnlock. If a Host.Coalesce call is running, they are started when that call ends instead.
func (r *Driver) UnlockAfterAppend() {
	if r.flushDeferred = r.flushDeferred || r.h.flushBatch.add(r); r.flushDeferred {
		r.Unlock()
		return
	}
	r.FlushAndUnlock()
}

// add reports whether a call is running, and if so leaves the flush of r to it. A range is added once per flush, however many
// appends it gets.
func (g *flushBatch) add(r *Driver) bool {
	if g.calls.Load() == 0 {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.calls.Load() == 0 {
		return false
	}
	g.ranges = append(g.ranges, r)
	return true
}
