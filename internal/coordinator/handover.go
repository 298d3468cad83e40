package coordinator

import (
	"context"
	"sync"
	"time"
)

// requestsFor bounds how long a state that is handed over waits for the requests that are under way.
const requestsFor = 500 * time.Millisecond

// HandOver has another broker go on with all that this one coordinates: it writes the states down, those of
// queues with their leases, whose receipts stay good, and calls move, which is to have another broker lead
// the ranges where the states are. Requests that come meanwhile wait, and go there.
func (c *Coordinator) HandOver(ctx context.Context, move func(context.Context)) {
	c.handOver(ctx, func(int) bool { return true }, move)
}

// handOver does that for the states in the ledgers of some parts.
func (c *Coordinator) handOver(ctx context.Context, parts func(number int) bool, move func(context.Context)) {
	c.handing.Lock()
	defer c.handing.Unlock()
	c.setMoving(parts)
	defer c.setMoving(nil)
	var writing sync.WaitGroup
	for _, d := range c.all() {
		if h := d.base(); parts(h.part.Number) {
			writing.Go(func() { h.handOver(ctx) })
		}
	}
	writing.Wait()
	move(ctx)
}

func (c *Coordinator) setMoving(moving func(int) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.moving = moving
}

// enter begins a request, unless the state is handed over.
func (h *owned) enter() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.moving {
		h.requests++
	}
	return !h.moving
}

// leave ends a request.
func (h *owned) leave() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.requests--; h.moving && h.requests == 0 {
		close(h.quiet)
	}
}

// quiesce takes no more requests, and waits a moment for those under way. It says false if the state is on its
// way out of this broker's hands already.
func (h *owned) quiesce(ctx context.Context) bool {
	h.mu.Lock()
	if h.ended != nil || h.moving {
		h.mu.Unlock()
		return false
	}
	h.moving, h.quiet = true, make(chan struct{})
	if h.requests == 0 {
		close(h.quiet)
	}
	h.session.tell() // who waits for records asks the next one
	h.mu.Unlock()
	_ = h.c.await(ctx, h.quiet, requestsFor)
	return true
}

// handOver writes the state down for the next one to coordinate, and gives it out of this broker's hands.
func (h *owned) handOver(ctx context.Context) {
	if !h.quiesce(ctx) {
		return
	}
	if h.session.flush(ctx) == nil {
		h.mu.Lock()
		done := h.saveLast()
		h.mu.Unlock()
		_ = h.saved(ctx, done) // without it the next one hands out again what consumers have
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.end(errElsewhere)
}
