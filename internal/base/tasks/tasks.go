// Package tasks provides helpers for running background goroutines and waiting for them at shutdown.
package tasks

import "sync"

// Group tracks a set of goroutines, and starts no new ones after Stop. The zero value is ready to use.
type Group struct {
	mu      sync.RWMutex
	stopped bool
	running sync.WaitGroup
}

// Go runs f in a new goroutine and returns true, or returns false if the group has been stopped.
func (g *Group) Go(f func()) bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if g.stopped {
		return false
	}
	g.running.Go(f)
	return true
}

// Stop prevents new goroutines from starting and waits for the running ones to return.
func (g *Group) Stop() {
	g.mu.Lock()
	g.stopped = true
	g.mu.Unlock()
	g.running.Wait()
}
