package repair

import (
	"context"
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
)

// maxAssignments is the maximum number of segments whose replicas are changed in one pass.
const maxAssignments = 100

// placement holds the inputs, besides a range's entry and its topic's settings, that determine its replica sets: the
// version of the cluster's membership and the requested rebalance, if any.
type placement struct {
	generation uint64
	rebalance  ident.SegmentID
}

// assign proposes new replica sets for sealed segments. It replaces lost and draining replicas, adds replicas
// up to the replication factor, and carries out a requested rebalance. It runs only on the leader of the root
// vnode.
func (r *Repairer) assign(ctx context.Context) {
	if !r.cfg.Control.Root().Leading() {
		r.unassigned = worklist{}
		return
	}
	generation := r.cfg.Members.Generation() // before the nodes, so that a concurrent change causes another pass
	nodes, rebalance := r.cfg.Control.Nodes(), ident.SegmentID(0)
	r.cfg.Control.ViewRoot(func(s *catalog.State) { rebalance = s.Rebalancing() })
	if p := (placement{generation, rebalance}); p != r.placement {
		r.placement, r.unassigned = p, worklist{}
	}
	there := max(planner.Remaining(nodes), 1)
	whole := r.lazyInventory(ctx, nodes)
	// Group the reassignments by the segment's number of live replicas, so that the segments most at risk are
	// handled first.
	var urgent [catalog.MaxSlots + 1][]catalog.AssignReplicas
	moving := false
	for _, x := range r.unassigned.update(r.cfg.Control.ChangesSince(r.unassigned.version)) {
		layout, all := planner.LayoutOf(x.topic.Settings, there), true
		for i := range x.rng.Segments {
			g := &x.rng.Segments[i]
			if g.Released() {
				continue
			}
			sealed := planner.Sealed{ID: g.ID, Have: g.Replicas, Rebalance: g.ID < rebalance}
			next, done := planner.Reassign(nodes, r.cfg.Members.Alive, layout, sealed, func(s ident.StoreID) bool { return whole(s, g.ID) })
			all = all && done
			moving = moving || !done && sealed.Rebalance
			if slices.Equal(next, g.Replicas) {
				continue
			}
			if left := r.liveReplicas(nodes, g.Replicas); len(urgent[left]) < maxAssignments {
				urgent[left] = append(urgent[left], catalog.AssignReplicas{
					Topic: x.topic.ID, Range: x.rng.ID, Segment: g.ID, Before: g.Replicas, After: next,
				})
			}
		}
		if all {
			r.unassigned.done(x)
		}
	}
	list := slices.Concat(urgent[:]...)
	for _, c := range list[:min(len(list), maxAssignments)] {
		if _, err := r.cfg.Propose(ctx, c); err != nil && !errors.Is(err, catalog.ErrConflict) {
			r.cfg.Log.Warn("failed to reassign segment replicas", "segment", c.Segment, "err", err)
			return
		}
	}
	if rebalance > 0 && !moving {
		if _, err := r.cfg.Propose(ctx, catalog.Rebalance{}); err == nil {
			r.cfg.Log.Info("segment rebalance complete")
		}
	}
}

// liveReplicas returns the number of live stores among replicas.
func (r *Repairer) liveReplicas(nodes []*catalog.Node, replicas []ident.StoreID) (n int) {
	for _, node := range nodes {
		if !node.Lost && slices.Contains(replicas, node.Store) && r.cfg.Members.Alive(node.Store) {
			n++
		}
	}
	return n
}

// lazyInventory returns a function that reports whether a store has a complete replica of a segment. The nodes
// are queried only when that function is first called.
func (r *Repairer) lazyInventory(ctx context.Context, nodes []*catalog.Node) Holds {
	var holds Holds
	return func(s ident.StoreID, id ident.SegmentID) bool {
		if holds == nil {
			holds = r.Inventory(ctx, nodes, r.cfg.Members.Alive)
		}
		return holds(s, id)
	}
}
