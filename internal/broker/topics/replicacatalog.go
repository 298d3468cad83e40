package topics

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// catalogAdapter implements replica.Catalog on top of the control plane.
type catalogAdapter struct{ b *Manager }

// View returns the range and its durability setting from the local catalog, which may be stale.
func (c catalogAdapter) View(id ident.RangeID) (v quorum.View, d storage.Durability, ok bool) {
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

// Look performs a linearizable read of the range's catalog entry. It returns false if the control plane is
// unreachable.
func (c catalogAdapter) Look(ctx context.Context, id ident.RangeID) (quorum.View, bool) {
	if err := c.barrier(ctx, id); err != nil {
		return quorum.View{}, false
	}
	return c.localView(id), true
}

// barrier syncs the catalog shard that holds the range, or all shards if the range is not known locally.
func (c catalogAdapter) barrier(ctx context.Context, id ident.RangeID) error {
	if t := c.topic(id); t != nil {
		return c.b.control.BarrierOf(ctx, t.Name)
	}
	return c.b.control.Barrier(ctx)
}

// topic returns the topic that a range belongs to, or nil if the range is unknown.
func (c catalogAdapter) topic(id ident.RangeID) (t *catalog.Topic) {
	c.b.control.View(func(s *catalog.Catalog) { t, _ = s.TopicOf(id) })
	return t
}

// localView returns the range from the local catalog. A missing range is reported as sealed and fully trimmed:
// either its topic was deleted, or it was split or merged long ago.
func (c catalogAdapter) localView(id ident.RangeID) quorum.View {
	if v, _, ok := c.View(id); ok {
		return v
	}
	return quorum.View{Range: &catalog.Range{ID: id, Version: 1 << 62, Start: 1 << 62}}
}

// Propose asks the catalog to roll a range's segment or to grant its leadership, as a replica has proposed, and
// chooses the replica set for the new segment. It returns a zero result if the outcome is unknown.
func (c catalogAdapter) Propose(ctx context.Context, id ident.RangeID, p quorum.Proposal) quorum.Outcome {
	o := quorum.Outcome{Serial: p.Serial}
	topic := c.topic(id)
	if topic == nil {
		return o // report an unknown outcome, which the replica resolves by reading the catalog
	}
	owner := c.b.owner
	if !p.To.Process.IsZero() {
		owner = p.To
	}
	slots := c.b.members.Place(c.b.Nodes(), topic, id, p.Version, c.localView(id).Range.KeyRange.First, owner.Store)
	var cmd catalog.Command = catalog.Roll{
		Topic: topic.ID, Range: id, Epoch: p.Epoch, Version: p.Version, Open: p.Open, Seal: p.Seal, Replicas: slots,
	}
	if p.Kind == quorum.ProposeGrant {
		cmd = catalog.Grant{
			Topic: topic.ID, Range: id, Epoch: p.Epoch, Version: p.Version, Open: p.Open, Seal: p.Seal, Owner: owner, Replicas: slots,
		}
	}
	_, err := c.b.Propose(ctx, cmd)
	switch {
	case err == nil:
		o.Status = quorum.ProposalApplied
	case errors.Is(err, catalog.ErrConflict), status.CodeOf(err) == status.TopicNotFound, status.CodeOf(err) == status.LimitReached:
		o.Status = quorum.ProposalRejected
	default:
		c.b.log.Warn("outcome of sealing a segment is unknown", "topic", topic.Name, "range", id, "err", err)
		return o
	}
	o.View = c.localView(id)
	return o
}

// catalogRange returns a range's entry in the local catalog, or nil.
func (b *Manager) catalogRange(topic ident.TopicID, id ident.RangeID) (cr *catalog.Range) {
	b.control.View(func(s *catalog.Catalog) {
		if t, ok := s.Topic(topic); ok {
			cr, _ = t.Range(id)
		}
	})
	return cr
}

// durabilityOf returns the fsync policy for new segments of a topic.
func durabilityOf(s catalog.Settings) storage.Durability {
	interval, _ := s.Fsync.Interval()
	return storage.Durability{Weak: s.Fsync != catalog.FsyncAlways, Interval: interval}
}

// onSettingsChanged makes the leader check whether the open segment still has the topic's fsync policy, and whether
// keys have been erased.
func (r *Range) onSettingsChanged() {
	if r.localReplica.Load() == nil {
		return
	}
	part := r.lock()
	defer part.FlushAndUnlock()
	r.leader.CheckDurability()
	r.leader.ForgetErasedKeys()
}

// refreshLater refreshes the topic in another goroutine. Unlike Refresh, it may be called with a range lock
// held.
func (b *Manager) refreshLater(t *Topic) { b.Spawn(func() { t.Refresh() }) }
