package cut

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/status"
)

// Gate holds back the appends of one process. It is closed while any hold lasts, so several nodes can take cuts at the same
// time. It is safe for concurrent use.
type Gate struct {
	// observe receives the time for which the gate was closed.
	observe func(time.Duration)
	closed  atomic.Bool

	mu       sync.Mutex
	holds    map[ID]*time.Timer
	waiting  []func()
	closedAt time.Time
}

// NewGate returns an open Gate. Each time that it opens, it passes the time for which it was closed to observe.
func NewGate(observe func(time.Duration)) *Gate {
	return &Gate{observe: observe, holds: map[ID]*time.Timer{}}
}

// Hold closes the gate until Release is called with the same ID, or until limit has passed. A taker that dies or is cut off
// therefore delays appends by at most limit.
func (g *Gate) Hold(id ID, limit time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.holds[id] != nil {
		return
	}
	if len(g.holds) == 0 {
		g.closedAt = time.Now()
		g.closed.Store(true)
	}
	g.holds[id] = time.AfterFunc(min(limit, MaxHold), func() { g.end(id) })
}

var errExpired = status.New(status.Unavailable, "a node resumed its writes before the cut was complete")

// Release calls read and then ends a hold. It fails unless the hold has lasted until read returned.
func (g *Gate) Release(id ID, read func()) error {
	read()
	if !g.end(id) {
		return errExpired
	}
	return nil
}

// end ends a hold, and reports whether it had lasted until now. If that opens the gate, it calls the functions that were
// passed to Wait.
func (g *Gate) end(id ID) (held bool) {
	g.mu.Lock()
	timer := g.holds[id]
	if timer == nil {
		g.mu.Unlock()
		return false
	}
	timer.Stop()
	delete(g.holds, id)
	var waiting []func()
	if len(g.holds) == 0 {
		g.closed.Store(false)
		waiting, g.waiting = g.waiting, nil
		g.observe(time.Since(g.closedAt))
	}
	g.mu.Unlock()
	for _, resume := range waiting {
		resume()
	}
	return true
}

// Closed reports whether any hold lasts. It costs one atomic load.
func (g *Gate) Closed() bool { return g.closed.Load() }

// Wait arranges for resume to be called when the gate opens. It returns false if the gate is open already.
func (g *Gate) Wait(resume func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.holds) == 0 {
		return false
	}
	g.waiting = append(g.waiting, resume)
	return true
}
