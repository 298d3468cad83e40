package coordhost

import (
	"context"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/replication/leader"
)

// HasStateStore reports whether the named state store, an internal topic that holds the state of groups and
// queues, exists.
func (h *Host) HasStateStore(name string) bool { return h.cfg.Keys.HasInternalCache(name) }

// StateStore returns the named state store, creating its internal topic if necessary.
func (h *Host) StateStore(ctx context.Context, name string) (*statestore.Store, error) {
	keys, err := h.cfg.Keys.OpenInternalCache(ctx, name)
	if err != nil {
		return nil, err
	}
	return statestore.New(keys), nil
}

// KnowsStateStore is like HasStateStore, but consults only the local catalog. It never blocks, and may miss a store
// that another broker has just created.
func (h *Host) KnowsStateStore(name string) (known bool) {
	h.cfg.Control.View(func(s *catalog.Catalog) { _, known = s.Lookup(statestore.CatalogName(name)) })
	return known
}

// PlanMove balances the leadership of state stores (the internal topics that hold group and queue state) across
// nodes. It considers moving the state store with the given index. If this node leads it, and another node
// leads at least two fewer state stores, PlanMove returns a function that transfers it and its side store to that
// node. Otherwise it returns nil.
func (h *Host) PlanMove(stores []string, which int) func(context.Context) {
	r := h.stateStoreRange(stores[which])
	if r == nil || !r.RemoteLeader().IsZero() {
		return nil
	}
	to, ok := h.balanceTarget(stores, r.Catalog())
	if !ok {
		return nil
	}
	return func(ctx context.Context) {
		if !r.RemoteLeader().IsZero() {
			return
		}
		var moving sync.WaitGroup
		if side := h.stateStoreRange(statestore.SideStore(which)); side != nil {
			moving.Go(func() { h.transferStore(ctx, side, to) })
		}
		h.transferStore(ctx, r, to)
		moving.Wait()
	}
}

// IsMisplaced reports whether PlanMove would move the state store with the given index, if it were called at that store's leader.
func (h *Host) IsMisplaced(stores []string, which int) bool {
	r := h.stateStoreRange(stores[which])
	if r == nil {
		return false
	}
	_, ok := h.balanceTarget(stores, r.Catalog())
	return ok
}

// balanceTarget returns a node that leads the fewest of stores, if that is at least two fewer than the leader of cr does.
func (h *Host) balanceTarget(stores []string, cr *catalog.Range) (to catalog.Owner, ok bool) {
	led := map[ident.StoreID]int{}
	for _, name := range stores {
		if other := h.stateStoreRange(name); other != nil {
			led[h.cfg.Members.LeaderOf(other.Catalog())]++
		}
	}
	nodes, fewest := h.cfg.Control.Nodes(), led[h.cfg.Members.LeaderOf(cr)]-2
	usable := func(s ident.StoreID) bool {
		return led[s] <= fewest && h.cfg.Members.CanTakeLeaders(s)
	}
	for _, n := range nodes {
		if !n.Lost && !n.Draining && usable(n.Store) {
			fewest = led[n.Store]
		}
	}
	return planner.TransferTarget(nodes, usable, cr)
}

// PlanSideMove returns a function that transfers the side store with the given number to the leader of its state store. It
// returns nil unless this node leads the side store, and another node that can take it leads the state store.
func (h *Host) PlanSideMove(number int) func(context.Context) {
	if h.cfg.Cluster == nil {
		return nil
	}
	side := h.stateStoreRange(statestore.SideStore(number))
	if side == nil || !side.RemoteLeader().IsZero() {
		return nil
	}
	state := h.stateStoreRange(statestore.StateTopics()[number])
	if state == nil {
		return nil
	}
	to, ok := planner.UsableOwner(h.cfg.Control.Nodes(), h.cfg.Members.CanTakeLeaders, state.Catalog())
	if !ok || to.Store == h.cfg.Self {
		return nil
	}
	return func(ctx context.Context) { h.transferStore(ctx, side, to) }
}

// transferStore transfers the leadership of a store's range, unless another node has taken it in the meantime.
func (h *Host) transferStore(ctx context.Context, r *topics.Range, to catalog.Owner) {
	moved, err := r.GiveAway(ctx, to)
	if err != nil {
		h.cfg.Log.Warn("failed to transfer leadership", "topic", r.Topic().Name(), "range", r.ID(), "err", err)
	} else if moved {
		h.cfg.Log.Info("moved a state store to another node", "topic", r.Topic().Name(), "to", membership.NameOf(h.cfg.Control.Nodes(), to.Store))
	}
}

// ProtectStateStores gives the state stores as many replicas, in as many zones, as the most replicated of readTopics,
// the topics that have groups or queues. If readTopics is nil because it is not known yet, it only lowers the settings
// that the remaining nodes cannot satisfy. After a failure, the next call tries again.
func (h *Host) ProtectStateStores(ctx context.Context, readTopics []ident.TopicID) {
	var need planner.Protection
	var stores []*catalog.Topic
	h.cfg.Control.View(func(s *catalog.Catalog) {
		for _, id := range readTopics {
			if t, ok := s.Topic(id); ok {
				need.Cover(&t.Settings)
			}
		}
		for _, name := range statestore.AllStores() {
			if t, ok := s.Lookup(statestore.CatalogName(name)); ok {
				if stores = append(stores, t); readTopics == nil {
					need.Cover(&t.Settings)
				}
			}
		}
	})
	ctx, cancel := context.WithTimeout(ctx, leader.AppendTimeout)
	defer cancel()
	nodes := h.cfg.Control.Nodes()
	for _, t := range stores {
		settings := need.Apply(t.Settings, nodes)
		if settings == t.Settings {
			continue
		}
		_, err := h.cfg.Topics.Propose(ctx, catalog.AlterTopic{Topic: t.ID, Version: t.Version, Token: ident.NewIncarnation(), Settings: settings})
		if err != nil {
			h.cfg.Log.Debug("failed to change the replicas of a state store", "topic", t.Name.Short(), "err", err)
			return
		}
		h.cfg.Log.Info("changed the replicas of a state store", "topic", t.Name.Short(),
			"replicas", planner.Replicas(settings.Replicas, h.NodeCount()), "zones", settings.SpreadMin)
		// The new settings apply when the leader rolls the open segment. This read makes an idle range acquire a
		// leader.
		if store, err := h.StateStore(ctx, t.Name.Short()); err == nil {
			_, _ = store.Get(ctx, []byte{0})
		}
	}
}

// stateStoreRange returns the only range of a state store (an internal topic that holds group and queue state),
// or nil if that topic is not in the local catalog.
func (h *Host) stateStoreRange(name string) *topics.Range {
	if !h.KnowsStateStore(name) {
		return nil
	}
	t, err := h.cfg.Topics.LookupName(statestore.CatalogName(name))
	if err != nil {
		return nil
	}
	t.Refresh()
	return t.ActiveRange(0)
}
