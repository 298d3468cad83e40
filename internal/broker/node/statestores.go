package node

import (
	"cmp"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/replication/leader"
)

// This file contains the methods that a coordinator uses to spread groups, queues and their shards over the
// nodes.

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
			led[b.members.LeaderOf(other.Catalog())]++
		}
	}
	nodes, fewest := b.Topics.Nodes(), led[b.owner.Store]-2
	usable := func(s ident.StoreID) bool { return led[s] <= fewest && b.members.Alive(s) && !b.members.Full(s) }
	for _, n := range nodes {
		if !n.Lost && !n.Draining && usable(n.Store) {
			fewest = led[n.Store]
		}
	}
	to, ok := planner.TransferTarget(nodes, usable, r.Catalog())
	if !ok {
		return nil
	}
	return func(ctx context.Context) {
		if !r.RemoteLeader().IsZero() {
			return
		}
		err := r.EnsureLeader(ctx) // an idle range must be acquired before it can be transferred
		if err == nil {
			err = r.TransferLeadership(ctx, to)
		}
		if err != nil {
			b.log.Warn("failed to transfer leadership", "topic", stores[which], "range", r.ID(), "err", err)
			return
		}
		b.log.Info("moved a state store to another node", "topic", stores[which], "to", membership.NameOf(b.Topics.Nodes(), to.Store))
	}
}

// ProtectStateStores gives the state stores as many replicas, in as many zones, as the most replicated of readTopics,
// the topics that have groups or queues. If readTopics is nil because it is not known yet, it only lowers the settings
// that the remaining nodes cannot satisfy. After a failure, the next call tries again.
func (b *Broker) ProtectStateStores(ctx context.Context, readTopics []ident.TopicID) {
	var need planner.Protection
	var stores []*catalog.Topic
	b.control.View(func(s *catalog.Catalog) {
		for _, id := range readTopics {
			if t, ok := s.Topic(id); ok {
				need.Cover(&t.Settings)
			}
		}
		for _, name := range slices.Concat(statestore.StateTopics(), []string{statestore.Dead, statestore.Schedule}) {
			if t, ok := s.Lookup(internalName(name)); ok {
				if stores = append(stores, t); readTopics == nil {
					need.Cover(&t.Settings)
				}
			}
		}
	})
	ctx, cancel := context.WithTimeout(ctx, leader.AppendTimeout)
	defer cancel()
	nodes := b.Topics.Nodes()
	for _, t := range stores {
		settings := need.Apply(t.Settings, nodes)
		if settings == t.Settings {
			continue
		}
		_, err := b.Topics.Propose(ctx, catalog.AlterTopic{Topic: t.ID, Version: t.Version, Token: ident.NewIncarnation(), Settings: settings})
		if err != nil {
			b.log.Debug("failed to change the replicas of a state store", "topic", t.Name.Short(), "err", err)
			return
		}
		b.log.Info("changed the replicas of a state store", "topic", t.Name.Short(),
			"replicas", planner.Replicas(settings.Replicas, b.NodeCount()), "zones", settings.SpreadMin)
		// The new settings apply when the leader rolls the open segment. This read makes an idle range acquire a
		// leader.
		if store, err := b.StateStore(ctx, t.Name.Short()); err == nil {
			_, _ = store.Get(ctx, []byte{0})
		}
	}
}

func internalName(topic string) catalog.Name {
	return catalog.Name{Tenant: catalog.DefaultTenant, Namespace: catalog.DefaultNamespace, Topic: topic}
}

// KnowsStateStore is like HasStateStore, but consults only the local catalog. It never blocks, and may miss a store
// that another broker has just created.
func (b *Broker) KnowsStateStore(name string) (known bool) {
	b.control.View(func(s *catalog.Catalog) { _, known = s.Lookup(internalName(name)) })
	return known
}

// stateStoreRange returns the only range of a state store (an internal topic that holds group and queue state),
// or nil if that topic is not in the local catalog.
func (b *Broker) stateStoreRange(name string) *topics.Range {
	if !b.KnowsStateStore(name) {
		return nil
	}
	t, err := b.Topics.LookupName(internalName(name))
	if err != nil {
		return nil
	}
	t.Refresh()
	return t.ActiveRange(0)
}
