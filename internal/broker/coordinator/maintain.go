package coordinator

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

const (
	// idleTimeout is how long an unused group or queue, or the routing state of a sharded queue, stays in
	// memory.
	idleTimeout = 5 * time.Minute
	// closeTimeout is how long Close waits for unsaved state to be written.
	closeTimeout = 2 * time.Second
)

// maintain runs the periodic maintenance of all sessions until the coordinator is closed.
func (c *Coordinator) maintain() {
	ticker := time.NewTicker(c.cfg.MaintenanceEvery)
	defer ticker.Stop()
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-ticker.C:
		}
		for _, d := range c.openSessions() {
			d.maintain()
		}
	}
}

// maintainTopics periodically drops the routing state of idle sharded queues, removes the groups and queues of
// deleted topics, and merges ranges that older releases split for consumer groups.
func (c *Coordinator) maintainTopics() {
	sparse := map[ident.TopicID]time.Time{}
	var leftovers map[sessionID]string
	for sweeps := 1; c.await(c.ctx, nil, c.cfg.SweepEvery) == nil; sweeps++ {
		if sweeps%leftoverSweeps == 0 {
			var err error
			if leftovers, err = c.removeLeftovers(leftovers); err != nil && c.ctx.Err() == nil {
				c.log.Warn("failed to remove old copies of moved groups and queues", "err", err)
			}
		}
		c.forgetHints()
		c.forgetRoutes()
		c.forgetCounts()
		if err := c.sweepExclusively(c.ctx); err != nil && c.ctx.Err() == nil {
			c.log.Warn("failed to remove groups and queues of deleted topics", "err", err)
		}
		if err := c.mergeGroupSplits(sparse); err != nil && c.ctx.Err() == nil {
			c.log.Warn("failed to merge topic that was split for a consumer group", "err", err)
		}
	}
}

// openSessions returns the groups and queues that have finished loading, sorted by state key and shard number.
func (c *Coordinator) openSessions() []session { return c.sessionsWhere((*ownedState).isOpened) }

// sessionsWhere returns the groups and queues that match, in the same order. It calls match with c.mu held.
func (c *Coordinator) sessionsWhere(match func(*ownedState) bool) []session {
	c.mu.Lock()
	defer c.mu.Unlock()
	list := make([]session, 0, len(c.sessions))
	inOrder := func(a, b sessionID) int { return cmp.Or(cmp.Compare(a.key, b.key), a.part-b.part) }
	for _, id := range slices.SortedFunc(maps.Keys(c.sessions), inOrder) {
		if d := c.sessions[id]; match(d.base()) {
			list = append(list, d)
		}
	}
	return list
}

// forget removes a group or queue from memory, so that the next request loads its state again.
func (c *Coordinator) forget(id sessionID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.sessions, id)
}

// maintain expires leases, restarts background work, saves unsaved state, and unloads the queue if it is idle.
func (q *queue) maintain() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closedErr != nil {
		return
	}
	if q.resume(); q.state.Deleting {
		return
	}
	q.shardIfBusy()
	q.startSweep()
	q.state.ExpireConsumers(q.now())
	ready := q.state.Ready()
	q.state.Expire(q.now())
	q.startDeadLettering()
	// Move records with long delays to the delayed-record store, including any that the previous coordinator did
	// not finish moving.
	q.park()
	q.retryHeld(&q.deadLetterJob)
	q.retryHeld(&q.scheduleJob)
	if q.state.Ready() > ready {
		q.notify()
	}
	q.maintainReader()
	q.maintainKeyed()
	if q.unsaved {
		_ = q.save()
		return
	}
	if q.state.Leased() == 0 && !q.saving && time.Since(q.used) > idleTimeout {
		q.closeSession(errNotCoordinator)
	}
}

// saveUnsaved writes the unsaved state of all sessions, waiting up to closeTimeout.
func (c *Coordinator) saveUnsaved() {
	ctx, cancel := context.WithTimeout(c.ctx, closeTimeout)
	defer cancel()
	var writing []<-chan error
	for _, d := range c.openSessions() {
		h := d.base()
		h.mu.Lock()
		if h.unsaved && h.closedErr == nil {
			writing = append(writing, h.save())
		}
		h.mu.Unlock()
	}
	for _, done := range writing {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
}
