package coordinator

import (
	"context"
	"sync"
	"time"
)

// drainTimeout is how long a handover waits for in-flight requests.
const drainTimeout = 500 * time.Millisecond

// HandOver transfers all groups and queues of this broker to other brokers. It saves their states, including
// the queues' leases so that receipts stay valid, and then calls move, which must transfer leadership of the
// ranges that hold the states. Requests that arrive in the meantime are retried at the new coordinator.
func (c *Coordinator) HandOver(ctx context.Context, move func(context.Context)) {
	c.handOver(ctx, func(int) bool { return true }, move)
}

// handOver is like HandOver, but transfers only the state stores whose numbers the given predicate selects.
func (c *Coordinator) handOver(ctx context.Context, stores func(number int) bool, move func(context.Context)) {
	c.handoverMu.Lock()
	defer c.handoverMu.Unlock()
	c.setMoving(stores)
	defer c.setMoving(nil)
	var writing sync.WaitGroup
	// Include the sessions that are still loading, which may be about to take over the leases of another handover.
	for _, d := range c.sessionsWhere(func(h *ownedState) bool { return h.located && stores(h.storeNumber) }) {
		writing.Go(func() {
			if h := d.base(); h.c.await(ctx, h.opened, coordinatorTimeout) == nil && h.isOpened() {
				h.handOver(ctx)
			}
		})
	}
	writing.Wait()
	move(ctx)
}

func (c *Coordinator) setMoving(moving func(int) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.moving = moving
}

// beginRequest registers an in-flight request. It returns false during a handover.
func (h *ownedState) beginRequest() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.moving {
		h.requests++
	}
	return !h.moving
}

// endRequest unregisters an in-flight request.
func (h *ownedState) endRequest() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.requests--; h.moving && h.requests == 0 {
		close(h.drained)
	}
}

// quiesce stops accepting requests for the group or queue, and waits up to drainTimeout for those in flight. It
// returns false if the group or queue is already unloaded or being handed over to another broker.
func (h *ownedState) quiesce(ctx context.Context) bool {
	h.mu.Lock()
	if h.closedErr != nil || h.moving {
		h.mu.Unlock()
		return false
	}
	h.moving, h.drained = true, make(chan struct{})
	if h.requests == 0 {
		close(h.drained)
	}
	h.session.notify() // waiting claims retry at the next coordinator
	h.mu.Unlock()
	_ = h.c.await(ctx, h.drained, drainTimeout)
	return true
}

// handOver saves the state for the next coordinator and closes the session.
func (h *ownedState) handOver(ctx context.Context) {
	// A move to another store may be in progress. It either closes the session or is canceled.
	for !h.quiesce(ctx) {
		if h.isClosed() || h.c.await(ctx, nil, pollInterval) != nil {
			return
		}
	}
	if h.session.flush(ctx) == nil {
		h.mu.Lock()
		done := h.saveLast()
		h.mu.Unlock()
		_ = h.awaitSave(ctx, done) // on failure, the next coordinator redelivers the leased records
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closeSession(errNotCoordinator)
}

func (h *ownedState) isClosed() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.closedErr != nil
}
