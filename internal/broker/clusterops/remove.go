package clusterops

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/status"
)

// RemoveNode permanently removes a dead or fully drained node. The errors are invalid_argument if no node has
// that name, node_needed if the node is still in use or data would be lost, not_supported and unavailable.
func (ns *Nodes) RemoveNode(ctx context.Context, name string) error {
	return ns.removeNode(ctx, name, false)
}

// ForceRemoveNode is like RemoveNode, but accepts the loss of data. Ranges that lose their majority continue
// with the remaining replicas (R13).
func (ns *Nodes) ForceRemoveNode(ctx context.Context, name string) error {
	return ns.removeNode(ctx, name, true)
}

func (ns *Nodes) removeNode(ctx context.Context, name string, acceptLoss bool) error {
	if ns.cfg.Cluster == nil {
		return errNoNodes
	}
	if err := ns.cfg.Control.Barrier(ctx); err != nil {
		return err
	}
	nodes := ns.cfg.Control.Nodes()
	named := func(lost bool) int {
		return slices.IndexFunc(nodes, func(n *catalog.Node) bool { return n.Name == name && n.Lost == lost })
	}
	at := named(false)
	switch {
	case at < 0 && named(true) >= 0:
		return ns.cfg.Control.Follow(ctx) // the node was already removed
	case at < 0:
		return noNode(name)
	case !ns.cfg.Members.Alive(nodes[at].Store):
	case !nodes[at].Draining:
		return status.New(status.NodeNeeded, "node %s is alive: drain it first, with `quire cluster drain %s`", name, name)
	case ns.hasAssignedSegments(nodes[at].Store):
		return status.New(status.NodeNeeded, "node %s has not finished draining: see `quire cluster status` for progress", name)
	default:
		if err := ns.awaitVoteHandover(ctx, nodes[at]); err != nil {
			return err
		}
	}
	if topic := ns.topicDependingOn(ctx, nodes, nodes[at].Store); topic != "" && !acceptLoss {
		return status.New(status.NodeNeeded,
			"topic %s depends on node %s: the live nodes lack some of its records or a majority of its replicas",
			topic, name)
	}
	if _, err := ns.cfg.Topics.Propose(ctx, catalog.RemoveNode{Store: nodes[at].Store, Process: nodes[at].Process, AcceptLoss: acceptLoss}); err != nil {
		return err
	}
	return ns.cfg.Control.Follow(ctx) // wait until every catalog shard knows of the removal (C4)
}

// voteHandoverTimeout is how long the removal of a drained node waits for other nodes to take over its vote.
const voteHandoverTimeout = 5 * time.Second

// awaitVoteHandover waits until every Raft group of the control plane has a live majority without the node. A removed
// node stops at once, so a group that still needs its vote could never commit again.
func (ns *Nodes) awaitVoteHandover(ctx context.Context, n *catalog.Node) error {
	needed := func(v controlplane.Vnode) bool {
		return !planner.MayLeave(v.Membership(), n.Store, ns.cfg.Control.Nodes(), ns.cfg.Members.Alive)
	}
	ctx, cancel := context.WithTimeout(ctx, voteHandoverTimeout)
	defer cancel()
	for slices.ContainsFunc(ns.cfg.Control.Vnodes(), needed) {
		if tasks.Pause(ctx, 50*time.Millisecond); ctx.Err() != nil {
			return status.New(status.NodeNeeded,
				"the control plane needs the vote of node %s for its majority: start or remove the nodes that are down, then try again", n.Name)
		}
	}
	return nil
}

// hasAssignedSegments reports whether the catalog assigns any segment replica to the store.
func (ns *Nodes) hasAssignedSegments(store ident.StoreID) bool {
	return slices.ContainsFunc(ns.cfg.Control.Topics(), func(t *catalog.Topic) bool {
		return slices.ContainsFunc(t.Ranges, func(r *catalog.Range) bool {
			return r.Open != nil && r.Open.On(store) || slices.ContainsFunc(r.Segments, func(g catalog.SealedSegment) bool { return g.On(store) })
		})
	})
}

// topicDependingOn returns the name of a topic that could lose records if the dead store were removed, or "".
// That is the case if no live node has a complete replica of a sealed segment, or if an open segment has no
// live majority.
func (ns *Nodes) topicDependingOn(ctx context.Context, nodes []*catalog.Node, dead ident.StoreID) (topic string) {
	alive := ns.cfg.Members.Alive
	topics := ns.cfg.Control.Topics()
	has := ns.cfg.Repairer.Inventory(ctx, nodes, alive)
	for _, t := range topics {
		for _, r := range t.Ranges {
			for i := range r.Segments {
				g := &r.Segments[i]
				if g.On(dead) && g.CountReplicas(func(s ident.StoreID) bool { return has(s, g.ID) }) == 0 {
					return t.Name.Short()
				}
			}
			if r.Open != nil && r.Open.On(dead) && r.Open.CountReplicas(alive) <= len(r.Open.Replicas)/2 {
				return t.Name.Short()
			}
		}
	}
	return ""
}
