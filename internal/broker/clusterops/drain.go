package clusterops

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// DrainNode starts or cancels moving a node's ranges and replicas to other nodes. The request is stored in the
// catalog and survives restarts. The errors are invalid_argument, node_needed if no other node could take over,
// not_supported and unavailable.
func (ns *Nodes) DrainNode(ctx context.Context, name string, drain bool) error {
	if ns.cfg.Cluster == nil {
		return errNoNodes
	}
	if err := ns.cfg.Control.Root().Barrier(ctx); err != nil {
		return err
	}
	nodes := slices.DeleteFunc(ns.cfg.Control.Nodes(), func(n *catalog.Node) bool { return n.Lost })
	at := slices.IndexFunc(nodes, func(n *catalog.Node) bool { return n.Name == name })
	if at < 0 {
		return noNode(name)
	}
	others := slices.ContainsFunc(nodes, func(n *catalog.Node) bool {
		return n.Name != name && !n.Draining && ns.cfg.Members.Alive(n.Store)
	})
	if drain && !others {
		return status.New(status.NodeNeeded, "cannot drain node %s: no other live node can take over its data", name)
	}
	_, err := ns.cfg.Topics.Propose(ctx, catalog.DrainNode{Store: nodes[at].Store, Drain: drain})
	return err
}

// Rebalance starts or cancels moving all sealed segments to the nodes that the current placement would choose.
// The request is stored in the catalog and is cleared when the moves are complete.
func (ns *Nodes) Rebalance(ctx context.Context, begin bool) error {
	if ns.cfg.Cluster == nil {
		return errNoNodes
	}
	if err := ns.cfg.Control.Barrier(ctx); err != nil {
		return err
	}
	before := ident.SegmentID(0)
	if begin {
		ns.cfg.Control.View(func(s *catalog.Catalog) { before = s.NextSegment() })
	}
	_, err := ns.cfg.Topics.Propose(ctx, catalog.Rebalance{Before: before})
	return err
}
