package node

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/sentinel"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// DrainNode starts or cancels moving a node's ranges and replicas to other nodes. The request is stored in the
// catalog and survives restarts. The errors are invalid_argument, node_needed if no other node could take over,
// not_supported and unavailable.
func (b *Broker) DrainNode(ctx context.Context, name string, drain bool) error {
	if b.cluster == nil {
		return errNoNodes
	}
	if err := b.Topics.RequireFeature(feature.ClusterPlans, "draining a node"); err != nil {
		return err
	}
	if err := b.control.Root().Barrier(ctx); err != nil {
		return err
	}
	nodes := slices.DeleteFunc(b.Topics.Nodes(), func(n *catalog.Node) bool { return n.Lost })
	at := slices.IndexFunc(nodes, func(n *catalog.Node) bool { return n.Name == name })
	if at < 0 {
		return noNode(name)
	}
	others := slices.ContainsFunc(nodes, func(n *catalog.Node) bool {
		return n.Name != name && !n.Draining && b.members.Alive(n.Store)
	})
	if drain && !others {
		return status.New(status.NodeNeeded, "cannot drain node %s: no other live node can take over its data", name)
	}
	_, err := b.Topics.Propose(ctx, catalog.DrainNode{Store: nodes[at].Store, Drain: drain})
	return err
}

// Rebalance starts or cancels moving all sealed segments to the nodes that the current placement would choose.
// The request is stored in the catalog and is cleared when the moves are complete.
func (b *Broker) Rebalance(ctx context.Context, begin bool) error {
	if b.cluster == nil {
		return errNoNodes
	}
	if err := b.Topics.RequireFeature(feature.ClusterPlans, "rebalancing"); err != nil {
		return err
	}
	if err := b.control.Barrier(ctx); err != nil {
		return err
	}
	before := ident.SegmentID(0)
	if begin {
		b.control.View(func(s *catalog.Catalog) { before = s.NextSegment() })
	}
	_, err := b.Topics.Propose(ctx, catalog.Rebalance{Before: before})
	return err
}

var errNoNodes = status.New(status.NotSupported, "this broker is not part of a cluster")

func noNode(name string) error {
	return status.New(status.InvalidArgument, "node %q %w: see `quire cluster nodes`", name, sentinel.ErrNotFound)
}

// drainLoop keeps transferring this node's ranges to other nodes while the node is marked as draining.
func (b *Broker) drainLoop() {
	ticker := time.NewTicker(b.cfg.MaintenanceInterval)
	defer ticker.Stop()
	for {
		select {
		case <-b.Topics.Context().Done():
			return
		case <-ticker.C:
		}
		if n := b.self(); n != nil && n.Draining {
			b.drainRanges()
		}
	}
}

// drainStepTimeout limits each step of one attempt to move the ranges, so that one without a quorum does not hold back
// the others.
const drainStepTimeout = 10 * time.Second

// drainRanges transfers the ranges of this node that another node can lead.
func (b *Broker) drainRanges() {
	nodes := b.Topics.Nodes()
	owned := slices.DeleteFunc(b.Topics.OwnedRanges(), func(r *topics.Range) bool {
		_, any := b.transferTarget(nodes, r)
		return !any
	})
	if len(owned) == 0 {
		return
	}
	var leading errgroup.Group
	leading.SetLimit(maxConcurrentTransfers)
	for _, r := range owned { // an idle range must be acquired before it can be transferred
		leading.Go(func() error {
			ctx, cancel := context.WithTimeout(b.Topics.Context(), drainStepTimeout)
			defer cancel()
			return r.EnsureLeader(ctx)
		})
	}
	_ = leading.Wait() // a range that has moved in the meantime needs no transfer
	ctx, cancel := context.WithTimeout(b.Topics.Context(), drainStepTimeout)
	defer cancel()
	b.HandOver(ctx)
}

// self returns this node's catalog entry, or nil if it has not registered yet.
func (b *Broker) self() (self *catalog.Node) {
	b.control.View(func(s *catalog.Catalog) { self, _ = s.Root().Node(b.owner.Store) })
	return self
}
