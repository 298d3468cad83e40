package replica

import "sync"

// flushBatch collects the ranges whose disk writes and messages are held back until a running Host.Coalesce
// call ends.
type flushBatch struct {
	mu     sync.Mutex
	calls  int
	ranges []*Driver
}

// Coalesce calls f, which must not block. Appends made in the meantime are written and replicated after f
// returns, so that each range can send them in one message.
func (h *Host) Coalesce(f func()) {
	g := &h.flushBatch
	g.mu.Lock()
	g.calls++
	g.mu.Unlock()
	f()
	g.mu.Lock()
	g.calls--
	ranges := g.ranges
	g.ranges = nil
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

func (g *flushBatch) add(r *Driver) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.calls > 0 {
		g.ranges = append(g.ranges, r)
	}
	return g.calls > 0
}
