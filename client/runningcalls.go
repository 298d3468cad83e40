package client

import (
	"sync"
	"time"
)

// runningCalls lists the handler calls of a worker that has time limits, and ends those that exceed them. All calls have the
// same timeout, so the oldest is the first to exceed it, and one timer serves them all. It is safe for concurrent use.
type runningCalls struct {
	mu             sync.Mutex
	oldest, newest *handlerCall
	// timer is nil, or fires no later than the oldest call is to be abandoned.
	timer *time.Timer
	// stopped is set once the worker's shutdown deadline has passed.
	stopped bool
}

func (r *runningCalls) add(c *handlerCall) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.older = r.newest; c.older == nil {
		r.oldest = c
	} else {
		c.older.newer = c
	}
	if r.newest = c; r.stopped {
		c.stop()
	} else if r.timer == nil && !c.ctx.deadline.IsZero() {
		r.timer = time.AfterFunc(c.untilAbandoned(), r.abandonOverdue)
	}
}

// remove takes c off the list, unless it was abandoned.
func (r *runningCalls) remove(c *handlerCall) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.older != nil || r.oldest == c {
		r.unlink(c)
	}
}

func (r *runningCalls) unlink(c *handlerCall) {
	if c.older == nil {
		r.oldest = c.newer
	} else {
		c.older.newer = c.newer
	}
	if c.newer == nil {
		r.newest = c.older
	} else {
		c.newer.older = c.older
	}
	c.older, c.newer = nil, nil
}

func (r *runningCalls) abandonOverdue() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.timer = nil; r.oldest != nil; r.unlink(r.oldest) {
		if wait := r.oldest.untilAbandoned(); wait > 0 {
			r.timer = time.AfterFunc(wait, r.abandonOverdue)
			return
		}
		go r.oldest.abandon() // blocks until the job is settled
	}
}

// stop cancels the running calls and all later ones.
func (r *runningCalls) stop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stopped = true
	for c := r.oldest; c != nil; c = c.newer {
		c.stop()
	}
}

// close releases the timer. All calls must have finished.
func (r *runningCalls) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.timer != nil {
		r.timer.Stop()
	}
}
