package topics

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/replication/replica"
)

// When a node dies, joins or is drained, many ranges need a new segment on a better replica set at the same moment. Each
// roll is a catalog command, and the range accepts no appends until that is committed. If all were proposed at once,
// their writers would wait for the whole backlog, and so would the elections of the ranges that have lost their leader.
// The rolls are therefore limited to a few at a time. A range keeps serving with its old replicas until its turn.

const (
	// maxPlacementRolls is the number of rolls in flight in the whole cluster. It is divided among the nodes, but each
	// may have minPlacementRolls.
	maxPlacementRolls = 64
	minPlacementRolls = 2
	// placementTimeout is how long a roll counts as in flight, so that a stuck range does not block the others.
	placementTimeout = 2 * time.Second
	// minPlacementInterval is the minimum time between two such rolls of one range.
	minPlacementInterval = 10 * time.Second
)

// placer limits the rolls that this broker makes for better replica sets.
type placer struct {
	b *Manager
	// misplaced holds the ranges whose next segment would get a better replica set.
	misplaced *rangeSet
}

// run moves the misplaced ranges to better replica sets.
func (p *placer) run() {
	for {
		select {
		case <-p.b.ctx.Done():
			return
		case <-p.misplaced.wake:
		}
		var rolls errgroup.Group
		rolls.SetLimit(max(minPlacementRolls, maxPlacementRolls/max(planner.Remaining(p.b.Nodes()), 1)))
		for _, r := range p.misplaced.drain() {
			if p.b.ctx.Err() == nil && !r.t.Gone() {
				rolls.Go(r.placement.improve)
			}
		}
		_ = rolls.Wait() // if a roll failed, maintenance adds the range again
	}
}

// rangePlacement moves one range to a better replica set.
type rangePlacement struct {
	r *Range
	// lastRoll is when a segment was last rolled for that reason. It is protected by the range lock.
	lastRoll time.Time
}

// improve opens a segment on a better replica set, if there still is one, and waits until that is done.
func (p *rangePlacement) improve() error {
	r := p.r
	part := r.lock()
	before, _, _ := part.Committed()
	rolling := false
	switch {
	case p.rolledRecently(part) || !p.isMisplaced(part, r.t.Info()):
		part.FlushAndUnlock()
		return nil
	case part.State() == quorum.Idle:
		r.leader.DispatchQueued() // the election opens a new segment
	case r.leader.Serves():
		p.lastRoll, rolling = time.Now(), true
		r.leader.RollSegment(leader.Full)
	}
	ctx, cancel := context.WithTimeout(r.b.ctx, placementTimeout)
	defer cancel()
	for {
		open, _, _ := part.Committed()
		switch state := part.State(); {
		case state == quorum.Fencing, state == quorum.Repairing, state == quorum.Frozen:
		case state == quorum.Serving && rolling && open.ID == before.ID:
		default:
			part.FlushAndUnlock()
			return nil
		}
		changed := r.watchState()
		part.FlushAndUnlock()
		if err := r.WaitForChange(ctx, changed); err != nil {
			return err
		}
		part = r.lock()
	}
}

// rolledRecently reports whether this process leads the range and has rolled it for a better replica set within
// minPlacementInterval. The caller must hold the range lock.
func (p *rangePlacement) rolledRecently(part *replica.Driver) bool {
	return part.State() == quorum.Serving && time.Since(p.lastRoll) < minPlacementInterval
}

// isMisplaced reports whether this process should open a new segment to get a better replica set. The caller must hold
// the range lock.
func (p *rangePlacement) isMisplaced(part *replica.Driver, t *catalog.Topic) bool {
	r := p.r
	if part.State() == quorum.Serving {
		return r.b.cluster != nil && r.b.members.PlacementWouldImprove(r.b.Nodes(), t, r.id, r.Catalog())
	}
	return part.State() == quorum.Idle && p.isUnderReplicated(t)
}

// isUnderReplicated reports whether this store should lead the range, its open segment has too few replicas,
// and a better replica set is available. It also works for idle ranges whose leadership has not been acquired.
func (p *rangePlacement) isUnderReplicated(t *catalog.Topic) bool {
	r := p.r
	cr := r.Catalog()
	if r.b.cluster == nil || cr.Open == nil || r.b.members.LeaderOf(cr) != r.b.owner.Store {
		return false
	}
	nodes := r.b.Nodes()
	return planner.UnderReplicated(nodes, t.Settings, cr.Open.Replicas) && r.b.members.PlacementWouldImprove(nodes, t, r.id, cr)
}

// placeReplicas chooses the stores for the next segment of a range, given the first position of its key range.
func (b *Manager) placeReplicas(t *catalog.Topic, id ident.RangeID, version uint64, from ident.Position) []ident.StoreID {
	return b.members.Place(b.Nodes(), t, id, version, from, b.owner.Store)
}
