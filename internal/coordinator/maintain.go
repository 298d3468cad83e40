package coordinator

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/ident"
)

const (
	// idleFor is how long a queue is kept in memory that nobody uses.
	idleFor = 5 * time.Minute
	// restFor bounds how long Close takes to write what is not written.
	restFor = 2 * time.Second
)

// maintain looks at all groups and queues now and then.
func (c *Coordinator) maintain() {
	ticker := time.NewTicker(c.cfg.MaintenanceEvery)
	defer ticker.Stop()
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-ticker.C:
		}
		for _, d := range c.all() {
			d.maintain()
		}
	}
}

// maintainTopics looks now and then at the topics that have groups or queues, or had them.
func (c *Coordinator) maintainTopics() {
	sparse := map[ident.TopicID]time.Time{}
	for {
		if c.await(c.ctx, nil, c.cfg.SweepEvery) != nil {
			return
		}
		c.forgetRoutes()
		if err := c.sweep(); err != nil && c.ctx.Err() == nil {
			c.log.Warn("groups and queues of deleted topics are not removed yet", "err", err)
		}
		if err := c.gather(sparse); err != nil && c.ctx.Err() == nil {
			c.log.Warn("a topic that was split for a group is not merged yet", "err", err)
		}
	}
}

// all lists the groups and queues that this broker has taken over, in the order of their keys.
func (c *Coordinator) all() []session {
	c.mu.Lock()
	defer c.mu.Unlock()
	list := make([]session, 0, len(c.sessions))
	inOrder := func(a, b sessionID) int { return cmp.Or(cmp.Compare(a.key, b.key), a.part-b.part) }
	for _, id := range slices.SortedFunc(maps.Keys(c.sessions), inOrder) {
		d := c.sessions[id]
		select {
		case <-d.base().opened:
			list = append(list, d)
		default:
		}
	}
	return list
}

// forget has a group or queue taken over again by whoever needs it.
func (c *Coordinator) forget(id sessionID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.sessions, id)
}

// maintain ends leases whose time is over, and writes down what is not written.
func (q *queue) maintain() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended != nil {
		return
	}
	if q.resume(); q.state.Deleting {
		return
	}
	q.cutIfBusy()
	ready := q.state.Ready()
	q.state.Expire(q.now())
	q.bury()
	q.park() // what the one before has not
	if q.state.Ready() > ready {
		q.tell()
	}
	q.maintainReader()
	if q.unsaved {
		_ = q.save()
		return
	}
	if q.state.Leased() == 0 && !q.saving && time.Since(q.used) > idleFor {
		q.end(errElsewhere)
	}
}

// rest writes down what is not written yet.
func (c *Coordinator) rest() {
	ctx, cancel := context.WithTimeout(c.ctx, restFor)
	defer cancel()
	var writing []<-chan error
	for _, d := range c.all() {
		h := d.base()
		h.mu.Lock()
		if h.unsaved && h.ended == nil {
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
