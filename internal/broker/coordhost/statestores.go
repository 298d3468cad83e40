package coordhost

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/statestore"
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

// ProtectStateStores gives the state stores as many replicas, in as many zones, as the most replicated of readTopics,
// the topics that have groups or queues. If readTopics is nil because it is not known yet, it only lowers the settings
// that the remaining nodes cannot satisfy. After a failure, the next call tries again.
func (h *Host) ProtectStateStores(ctx context.Context, readTopics []ident.TopicID) {
	h.protect(ctx, statestore.AllStores(), readTopics)
}

// ProtectLikePartitions is like ProtectStateStores for an internal cache on which any topic with partitions may depend.
func (h *Host) ProtectLikePartitions(ctx context.Context, name string) {
	h.protect(ctx, []string{name}, h.PartitionedTopics())
}

func (h *Host) protect(ctx context.Context, names []string, readTopics []ident.TopicID) {
	var need planner.Protection
	var stores []*catalog.Topic
	h.cfg.Control.View(func(s *catalog.Catalog) {
		for _, id := range readTopics {
			if t, ok := s.Topic(id); ok {
				need.Cover(&t.Settings)
			}
		}
		for _, name := range names {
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
