package httpfront

import (
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// contendedStall replaces Config.Stall for a response that holds memory while other requests wait for memory.
	contendedStall = 2 * time.Second
	// maxWriteBytes is the most that is written with one deadline.
	maxWriteBytes = 256 << 10
)

// stallGuard ends a response whose client has stopped reading.
type stallGuard struct {
	s       *Server
	control *http.ResponseController
	timeout time.Duration
	// reservations counts the request's memory reservations.
	reservations atomic.Int32

	mu sync.Mutex
	// timer runs while watching is set, which is during a write of a request that holds memory.
	timer    *time.Timer
	watching bool
}

// beginWrite sets the deadline of the next write. The caller must call endWrite after the write.
func (g *stallGuard) beginWrite() {
	_ = g.control.SetWriteDeadline(time.Now().Add(g.timeout)) // test writers do not support deadlines
	if g.reservations.Load() == 0 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.watching = true; g.timer == nil {
		g.timer = time.AfterFunc(contendedStall, g.check)
	} else {
		g.timer.Reset(contendedStall)
	}
}

func (g *stallGuard) endWrite() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.watching {
		g.watching = false
		g.timer.Stop()
	}
}

// check runs when a write has been blocked for contendedStall. It fails the write once another request needs memory.
func (g *stallGuard) check() {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case !g.watching:
	case g.s.memoryIsContended():
		_ = g.control.SetWriteDeadline(time.Now()) // if this fails, the connection is already closed
	default:
		g.timer.Reset(contendedStall / 8)
	}
}
