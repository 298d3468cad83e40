package health

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/repair"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/status"
)

// InSync returns nil if the cluster is as redundant as its live nodes can make it, and otherwise an error that
// describes what is still catching up. A rolling upgrade waits for it before it stops the next node.
//
// It waits only for work that the cluster will complete without an operator. A replica on a dead node or a full
// disk does not count, or a cluster that has lost a node could never be restarted. For the same reason it
// applies the placement rules of package planner instead of requiring a fixed number of replicas.
func (rp *Reporter) InSync(ctx context.Context) error {
	return rp.inSync(ctx, func(ident.StoreID) bool { return true })
}

// NodeInSync is like InSync, but waits only for the sealed segments that this node lacks. A node that restarts while
// another one copies its data can then serve clients at once.
func (rp *Reporter) NodeInSync(ctx context.Context) error {
	return rp.inSync(ctx, func(s ident.StoreID) bool { return s == rp.cfg.Self })
}

// inSync implements InSync for the sealed segments that the stores in scope lack.
func (rp *Reporter) inSync(ctx context.Context, scope func(ident.StoreID) bool) error {
	if rp.cfg.Cluster == nil {
		return nil
	}
	if err := rp.cfg.Control.Barrier(ctx); err != nil {
		return status.New(status.Unavailable, "the catalog is not current: %w", err)
	}
	if !rp.cfg.Cluster.VotersSettled() {
		return status.New(status.Unavailable, "the voters of the control plane are still changing")
	}
	nodes, all := rp.cfg.Control.Nodes(), rp.cfg.Control.Topics() // list the topics before asking the nodes, so that their responses cover every segment
	has := rp.cfg.Repairer.Inventory(ctx, nodes, rp.cfg.Members.Alive)
	for _, t := range all {
		if rp.catchingUp(t, nodes, has, scope) {
			return status.New(status.Unavailable, "topic %s is still restoring its replicas", t.Name.Short())
		}
	}
	return nil
}

// catchingUp reports whether a segment of t has too few replicas and is going to get another.
func (rp *Reporter) catchingUp(t *catalog.Topic, nodes []*catalog.Node, has repair.Holds, scope func(ident.StoreID) bool) bool {
	layout := planner.LayoutOf(t.Settings, max(planner.Remaining(nodes), 1))
	alive := func(s ident.StoreID) bool {
		return rp.cfg.Members.Alive(s) && slices.ContainsFunc(nodes, func(n *catalog.Node) bool { return n.Store == s && !n.Lost })
	}
	writable := func(s ident.StoreID) bool { return alive(s) && !rp.cfg.Members.Full(s) }
	for _, r := range t.Ranges {
		for i := range r.Segments {
			g := &r.Segments[i]
			whole := func(s ident.StoreID) bool { return g.On(s) && has(s, g.ID) }
			if n := g.CountReplicas(whole); n == 0 || n >= layout.Slots {
				// The segment either has no complete replica to copy from, or already has enough replicas.
				continue
			}
			next, _ := planner.Assign(nodes, alive, layout, planner.Sealed{ID: g.ID, Have: g.Replicas}, whole)
			due := func(s ident.StoreID) bool { return writable(s) && !whole(s) }
			// A replica that a store in scope has lost counts even if another store is going to replace it.
			lacks := func(s ident.StoreID) bool { return scope(s) && !whole(s) }
			if slices.ContainsFunc(next, due) && (slices.ContainsFunc(next, lacks) || slices.ContainsFunc(g.Replicas, lacks)) {
				return true
			}
		}
		if r.Open == nil {
			continue
		}
		canRoll := r.Open.CountReplicas(writable) > len(r.Open.Replicas)/2
		if canRoll && r.Open.CountReplicas(alive) < layout.Slots &&
			planner.UnderReplicated(nodes, t.Settings, r.Open.Replicas) && rp.cfg.Members.PlacementWouldImprove(nodes, t, r.ID, r) {
			return true
		}
	}
	return false
}
