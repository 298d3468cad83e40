package membership

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
)

// defaultForgetAfter is the default of Config.ForgetAfter. While the catalog keeps a lost node's entry, a repeated
// request to remove the node succeeds, and the error that rejects its connections includes its name.
const defaultForgetAfter = 10 * time.Minute

// forgetLoop deletes the catalog entries of lost nodes, so that they stop counting towards the maximum number of nodes.
// It acts only while this node leads the root vnode, and only on nodes that were already lost one interval earlier.
func (c *Cluster) forgetLoop() {
	ctx, interval := c.Context, cmp.Or(c.cfg.ForgetAfter, defaultForgetAfter)
	var before []*catalog.Node
	for tasks.Pause(ctx, interval); ctx.Err() == nil; tasks.Pause(ctx, interval) {
		lost := slices.DeleteFunc(c.Nodes(), func(n *catalog.Node) bool { return !n.Lost || c.leavers.connected(n) })
		due := slices.DeleteFunc(before, func(n *catalog.Node) bool { return !slices.ContainsFunc(lost, n.SameRegistration) })
		before = lost
		if len(due) == 0 || !c.control.Root().Leading() {
			continue
		}
		if err := c.forget(ctx, due); err != nil && ctx.Err() == nil {
			c.Log.Warn("failed to forget lost nodes", "err", err)
		}
	}
}

// forget deletes the catalog entries of the given lost nodes. It skips a node that is still a member of a Raft group or
// is listed as a replica of a segment.
func (c *Cluster) forget(ctx context.Context, lost []*catalog.Node) error {
	if err := c.control.Barrier(ctx); err != nil {
		return err
	}
	named := storesInUse(c.control.Topics())
	for _, n := range lost {
		isMember := func(v controlplane.Vnode) bool {
			_, member := v.Membership().Find(n.Store)
			return member
		}
		if named[n.Store] || slices.ContainsFunc(c.control.Vnodes(), isMember) {
			continue
		}
		if _, err := c.Propose(ctx, catalog.ForgetNode{Store: n.Store}); err != nil {
			return err
		}
		c.Log.Info("forgot a lost node; its data directory stays rejected", "node", n.Name, "store", n.Store)
	}
	return nil
}

// storesInUse returns the stores that are a replica of some segment. That includes the leaders of all active ranges.
func storesInUse(topics []*catalog.Topic) map[ident.StoreID]bool {
	stores := map[ident.StoreID]bool{}
	add := func(g *catalog.OpenSegment) {
		for _, s := range g.Replicas {
			stores[s] = true
		}
	}
	for _, t := range topics {
		for _, r := range t.Ranges {
			for i := range r.Segments {
				add(&r.Segments[i].OpenSegment)
			}
			if r.Open != nil {
				add(r.Open)
			}
		}
	}
	return stores
}

// dropForgotten frees the write progress, disk state and load that this node tracks for nodes that have been removed
// from the catalog, given the old and new node lists.
func (c *Cluster) dropForgotten(before, now []*catalog.Node) {
	remaining := make(map[ident.StoreID]bool, len(now))
	for _, n := range now {
		remaining[n.Store] = true
	}
	for _, n := range before {
		if !remaining[n.Store] {
			c.progress.drop(n.Store)
			c.probed.Delete(n.Store)
			c.monitor.forget(n.Store)
			c.Members.full.set(n.Store, false, 0)
			c.Members.keyMemory.set(n.Store, false)
			c.Members.lifecycle.setDeclining(n.Store, false)
			c.Members.loads.forget(n.Store)
		}
	}
}
