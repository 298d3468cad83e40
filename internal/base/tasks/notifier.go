package tasks

import (
	"sync"
	"sync/atomic"
)

// Notifier broadcasts changes to waiting goroutines. The zero value is ready to use.
type Notifier struct {
	mu      sync.Mutex
	changed chan struct{}
	watched atomic.Bool
}

// Notify wakes all waiters. It costs one atomic load if there are none.
func (n *Notifier) Notify() {
	if !n.watched.Load() {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.changed != nil {
		close(n.changed)
		n.changed = nil
		n.watched.Store(false)
	}
}

// Watch returns a channel that is closed by the next Notify. Call it before checking the state, so that no
// change is missed.
func (n *Notifier) Watch() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.changed == nil {
		n.changed = make(chan struct{})
		n.watched.Store(true)
	}
	return n.changed
}

// HasWaiters reports whether Watch has been called since the last Notify.
func (n *Notifier) HasWaiters() bool { return n.watched.Load() }
