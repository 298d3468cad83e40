package repair

import (
	"context"
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/reconcile"
)

// mostAssigned is how many segments get other replicas at a time.
const mostAssigned = 100

// plan is by what the replicas of a range's segments were judged last.
type plan struct {
	layout    reconcile.Layout
	rebalance ident.SegmentID
}

// assign has live nodes take the places of replicas that are lost or drained, adds those that a topic is to have
// by now, and moves segments to where they belong if that is wanted. The leader of the control plane does it.
func (r *Repairer) assign(ctx context.Context) {
	if !r.cfg.Control.Root().Leading() || r.cfg.Members.Level() < 2 {
		return
	}
	if turn := r.cfg.Members.Turn(); turn != r.turn {
		r.turn, r.assigned = turn, nil
	}
	nodes, rebalance := r.cfg.Control.Nodes(), ident.SegmentID(0)
	r.cfg.Control.ViewRoot(func(s *catalog.State) { rebalance = s.Rebalancing() })
	there := max(reconcile.Remaining(nodes), 1)
	whole := r.wholeOn(ctx, nodes)
	assigned := map[*catalog.Range]plan{}
	// Those with the fewest replicas that are left come first.
	var urgent [catalog.MaxSlots + 1][]catalog.AssignReplicas
	moving := false
	for _, t := range r.cfg.Control.Topics() {
		p := plan{reconcile.LayoutOf(t.Settings, there), rebalance}
		for _, cr := range t.Ranges {
			if before, ok := r.assigned[cr]; ok && before == p {
				assigned[cr] = p
				continue
			}
			all := true
			for i := range cr.Segments {
				g := &cr.Segments[i]
				sealed := reconcile.Sealed{ID: g.ID, Have: g.Replicas, Anew: g.ID < rebalance}
				next, done := reconcile.Assign(nodes, r.cfg.Members.Alive, p.layout, sealed, func(s ident.StoreID) bool { return whole(s, g.ID) })
				all = all && done
				moving = moving || !done && sealed.Anew
				if slices.Equal(next, g.Replicas) {
					continue
				}
				if left := r.left(nodes, g.Replicas); len(urgent[left]) < mostAssigned {
					urgent[left] = append(urgent[left], catalog.AssignReplicas{Topic: t.ID, Range: cr.ID, Segment: g.ID, Before: g.Replicas, After: next})
				}
			}
			if all {
				assigned[cr] = p
			}
		}
	}
	r.assigned = assigned
	list := slices.Concat(urgent[:]...)
	for _, c := range list[:min(len(list), mostAssigned)] {
		if _, err := r.cfg.Propose(ctx, c); err != nil && !errors.Is(err, catalog.ErrConflict) {
			r.cfg.Log.Warn("a segment gets no other replicas yet", "segment", c.Segment, "err", err)
			return
		}
	}
	if rebalance > 0 && !moving {
		if _, err := r.cfg.Propose(ctx, catalog.Rebalance{}); err == nil {
			r.cfg.Log.Info("all sealed segments are where they belong")
		}
	}
}

// left counts the live stores among replicas.
func (r *Repairer) left(nodes []*catalog.Node, replicas []ident.StoreID) (n int) {
	for _, node := range nodes {
		if !node.Lost && slices.Contains(replicas, node.Store) && r.cfg.Members.Alive(node.Store) {
			n++
		}
	}
	return n
}

// wholeOn says whether a store has all of a segment. It asks the nodes when that matters for the first time.
func (r *Repairer) wholeOn(ctx context.Context, nodes []*catalog.Node) Holds {
	var holds Holds
	return func(s ident.StoreID, id ident.SegmentID) bool {
		if holds == nil {
			holds = r.Inventory(ctx, nodes, r.cfg.Members.Alive)
		}
		return holds(s, id)
	}
}
