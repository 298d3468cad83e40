package topics

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/membership"
	"github.com/quirelog/quire/internal/quorum"
	"github.com/quirelog/quire/internal/segment"
	"github.com/quirelog/quire/status"
)

// ranges is the control plane as the ranges of this store see it: replica.Catalog.
type ranges struct{ b *Base }

// View is of replica.Catalog.
func (c ranges) View(id ident.RangeID) (v quorum.View, d segment.Durability, ok bool) {
	c.b.control.View(func(s *catalog.Catalog) {
		t, there := s.TopicOf(id)
		if !there {
			return
		}
		v.Range, ok = t.Range(id)
		d = durabilityOf(t.Settings)
	})
	return v, d, ok
}

// Look is of replica.Catalog.
func (c ranges) Look(ctx context.Context, id ident.RangeID) (quorum.View, bool) {
	if err := c.barrier(ctx, id); err != nil {
		return quorum.View{}, false
	}
	return c.present(id), true
}

// barrier is that of the range's vnode. A range that is not known here may be of any.
func (c ranges) barrier(ctx context.Context, id ident.RangeID) error {
	if t := c.topic(id); t != nil {
		return c.b.control.BarrierOf(ctx, t.Name)
	}
	return c.b.control.Barrier(ctx)
}

// topic is that of a range, or nil.
func (c ranges) topic(id ident.RangeID) (t *catalog.Topic) {
	c.b.control.View(func(s *catalog.Catalog) { t, _ = s.TopicOf(id) })
	return t
}

// present is the range as this broker has it. One that is forgotten has ended, and its log
// has gone: its topic was deleted, or it was split long ago.
func (c ranges) present(id ident.RangeID) quorum.View {
	if v, _, ok := c.View(id); ok {
		return v
	}
	return quorum.View{Range: &catalog.Range{ID: id, Version: 1 << 62, Start: 1 << 62}}
}

// Propose is of replica.Catalog.
func (c ranges) Propose(ctx context.Context, id ident.RangeID, p quorum.Proposal) quorum.Outcome {
	o := quorum.Outcome{Serial: p.Serial}
	topic := c.topic(id)
	if topic == nil {
		return o // it is looked up
	}
	owner := c.b.owner
	if !p.To.Process.IsZero() {
		owner = p.To
	}
	slots := c.b.members.Place(c.b.Nodes(), topic, id, p.Version, c.present(id).Range.KeyRange.First, owner.Store)
	var cmd catalog.Command = catalog.Roll{
		Topic: topic.ID, Range: id, Epoch: p.Epoch, Version: p.Version, Open: p.Open, Seal: p.Seal, Replicas: slots,
	}
	if p.Kind == quorum.ProposeTake {
		cmd = catalog.Grant{
			Topic: topic.ID, Range: id, Epoch: p.Epoch, Version: p.Version, Open: p.Open, Seal: p.Seal, Owner: owner, Replicas: slots,
		}
	}
	_, err := c.b.Propose(ctx, cmd)
	switch {
	case err == nil:
		o.Verdict = quorum.Yes
	case errors.Is(err, catalog.ErrConflict), status.CodeOf(err) == status.TopicNotFound, status.CodeOf(err) == status.LimitReached:
		o.Verdict = quorum.No
	default:
		c.b.log.Warn("it is not known whether a segment is sealed", "topic", topic.Name, "range", id, "err", err)
		return o
	}
	o.View = c.present(id)
	return o
}

// catalogRange is a range as the catalog has it here, or nil.
func (b *Base) catalogRange(topic ident.TopicID, id ident.RangeID) (cr *catalog.Range) {
	b.control.View(func(s *catalog.Catalog) {
		if t, ok := s.Topic(topic); ok {
			cr, _ = t.Range(id)
		}
	})
	return cr
}

// durabilityOf is what a topic asks of its next segment.
func durabilityOf(s catalog.Settings) segment.Durability {
	interval, _ := s.Fsync.Interval()
	return segment.Durability{Weak: s.Fsync != catalog.FsyncAlways, Interval: interval}
}

// altered takes over changed settings.
func (r *Range) altered() {
	if r.part.Load() == nil {
		return
	}
	part := r.lock()
	defer part.Unlock()
	r.CheckDurability()
}

// retrying are the ranges that have something which waits: for a leader, or for replicas
// that do not answer.
type retrying struct {
	mu     sync.Mutex
	ranges map[*Range]struct{}
	wake   chan struct{}
}

// lookAgain has a range pursued again in a while.
func (b *Base) lookAgain(r *Range) {
	b.retrying.mu.Lock()
	defer b.retrying.mu.Unlock()
	b.retrying.ranges[r] = struct{}{}
	select {
	case b.retrying.wake <- struct{}{}:
	default:
	}
}

// take gives the retrying ranges, of which none is left.
func (s *retrying) take() (list []*Range) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for r := range s.ranges {
		list = append(list, r)
	}
	clear(s.ranges)
	return list
}

// calm looks after the retrying ranges.
func (b *Base) calm() {
	timer := time.NewTimer(leader.Retry)
	defer timer.Stop()
	for {
		select {
		case <-b.ctx.Done():
			return
		case <-b.retrying.wake:
		}
		timer.Reset(leader.Retry)
		select {
		case <-b.ctx.Done():
			return
		case <-timer.C:
		}
		for _, r := range b.retrying.take() {
			part := r.lock()
			r.Look(b.patience())
			part.Unlock()
		}
	}
}

// patience is how long an append waits for a leader or for its replicas.
func (b *Base) patience() time.Duration {
	if b.members.CutOff() {
		return membership.CutOffAfter // another broker may find the leader
	}
	return leader.Patience
}

// refreshLater has a topic take over what the catalog has of it, by another goroutine.
func (b *Base) refreshLater(t *Topic) { b.Spawn(func() { t.Refresh() }) }
