package node

import (
	"cmp"
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/replication/leader"
)

// This file contains the methods that a coordinator uses to spread the shards of a queue over the nodes.

// BusyQueueRate returns the delivery rate, in records per second, above which a queue is sharded across
// brokers.
func (b *Broker) BusyQueueRate() int { return cmp.Or(b.cfg.BusyQueueRate, 20_000) }

// NodeCount returns the number of nodes that are not leaving the cluster. It is at least 1.
func (b *Broker) NodeCount() int { return max(planner.Remaining(b.Topics.Nodes()), 1) }

// NodeName returns this node's name, or "" if it is the only node.
func (b *Broker) NodeName() string {
	nodes := b.Topics.Nodes()
	if len(nodes) < 2 {
		return ""
	}
	return membership.NameOf(nodes, b.owner.Store)
}

// PlanMove balances the leadership of state stores (the internal topics that hold group and queue state) across
// nodes. It considers moving the state store with the given index. If this node leads it, and another node
// leads at least two fewer state stores, PlanMove returns a function that transfers leadership to that node.
// Otherwise it returns nil.
func (b *Broker) PlanMove(stores []string, which int) func(context.Context) {
	r := b.stateStoreRange(stores[which])
	if r == nil || !r.RemoteLeader().IsZero() {
		return nil
	}
	led := map[ident.StoreID]int{}
	for _, name := range stores {
		if other := b.stateStoreRange(name); other != nil {
			led[leader.StoreFor(other.Catalog(), b.members.Alive)]++
		}
	}
	to, ok := planner.TransferTarget(b.Topics.Nodes(), func(s ident.StoreID) bool {
		return led[s]+2 <= led[b.owner.Store] && b.members.Alive(s) && !b.members.Full(s)
	}, r.Catalog())
	if !ok {
		return nil
	}
	return func(ctx context.Context) {
		if err := r.TransferLeadership(ctx, to); err != nil {
			b.log.Warn("failed to transfer leadership", "topic", stores[which], "range", r.ID(), "err", err)
			return
		}
		b.log.Info("moved queue shards to another node", "topic", stores[which], "to", membership.NameOf(b.Topics.Nodes(), to.Store))
	}
}

// stateStoreRange returns the only range of a state store (an internal topic that holds group and queue state),
// or nil if that topic is not in the local catalog.
func (b *Broker) stateStoreRange(name string) *topics.Range {
	n, err := catalog.ParseInternalName(name)
	known := false
	if err == nil { // check locally first, since LookupName syncs the catalog on a miss
		b.control.View(func(s *catalog.Catalog) { _, known = s.Lookup(n) })
	}
	if !known {
		return nil
	}
	t, err := b.Topics.LookupName(n)
	if err != nil {
		return nil
	}
	t.Refresh()
	return t.ActiveRange(0)
}
