package replica

import "sync"

// gathering has the ranges that were appended to during calls of Gather.
type gathering struct {
	mu     sync.Mutex
	calls  int
	ranges []*Range
}

// Gather calls f, which waits for nothing. What is appended meanwhile goes to the disk and to other stores when it has returned, with
// one message for each range.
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

// UnlockAppended is Unlock after an append. During a Gather it leaves to that what has become due.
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
