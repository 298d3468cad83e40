package replica

import "sync"

// flushBatch collects the ranges whose flush is deferred by running calls of Coalesce.
type gathering struct {
	mu     sync.Mutex
	calls  int
	ranges []*Range
}

// Coalesce calls f, which must not block. Appends made in the meantime are written and replicated after f
// returns, so that each range can send them in one message.
func (h *Host) Gather(f func()) {
	g := &h.gathering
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
		r.gathered = false
		r.Unlock()
	}
}

// UnlockAfterAppend is like FlushAndUnlock, but while a Coalesce call is running it leaves the flush to that
// call.
func (r *Range) UnlockAppended() {
	if r.gathered = r.gathered || r.h.gathering.add(r); r.gathered {
		r.Leave()
		return
	}
	r.Unlock()
}

func (g *gathering) add(r *Range) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.calls > 0 {
		g.ranges = append(g.ranges, r)
	}
	return g.calls > 0
}
