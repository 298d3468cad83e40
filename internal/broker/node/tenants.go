package node

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// CreateTopic extends topics.Manager.CreateTopic to fail with tenant_not_found if the topic's tenant does not
// exist.
func (b *Broker) CreateTopic(ctx context.Context, name string, typ catalog.TopicType, settings map[string]string) (topics.TopicInfo, error) {
	if err := b.checkTenantOf(ctx, name); err != nil {
		return topics.TopicInfo{}, err
	}
	return b.Topics.CreateTopic(ctx, name, typ, settings)
}

// CreateRestoredTopic extends topics.Manager.CreateRestoredTopic as CreateTopic does.
func (b *Broker) CreateRestoredTopic(ctx context.Context, name string, typ catalog.TopicType, settings map[string]string) (topics.TopicInfo, error) {
	if err := b.checkTenantOf(ctx, name); err != nil {
		return topics.TopicInfo{}, err
	}
	return b.Topics.CreateRestoredTopic(ctx, name, typ, settings)
}

func (b *Broker) checkTenantOf(ctx context.Context, topic string) error {
	if n, err := catalog.ParseName(topic); err == nil && !n.InDefault() {
		return b.checkTenant(ctx, n.Tenant)
	}
	return nil
}

func (b *Broker) checkTenant(ctx context.Context, tenant string) error {
	if err := b.Topics.RequireFeature(feature.Tenants, "creating a topic in a non-default tenant or namespace"); err != nil || tenant == catalog.DefaultTenant {
		return err
	}
	if err := b.SyncCatalog(ctx); err != nil {
		return err
	}
	entries, _, _ := b.AccessEntries()
	name := acl.TenantEntry + tenant
	if !slices.ContainsFunc(entries, func(e *catalog.Access) bool { return e.Name == name }) {
		return status.New(status.TenantNotFound, "tenant %q not found", tenant)
	}
	return nil
}

// SyncCatalog blocks until the local catalog includes all changes committed before the call.
func (b *Broker) SyncCatalog(ctx context.Context) error { return b.control.Barrier(ctx) }

// TopicsOf returns a tenant's topics in name order, excluding internal ones.
func (b *Broker) TopicsOf(tenant string) (list []*catalog.Topic) {
	b.control.View(func(s *catalog.Catalog) {
		for t := range s.After(catalog.Name{Tenant: tenant}) {
			if t.Name.Tenant != tenant {
				return
			}
			if !t.Name.IsInternal() {
				list = append(list, t)
			}
		}
	})
	return list
}

// stateBytesTimeout limits the time spent measuring how much storage groups and queues use.
const stateBytesTimeout = 30 * time.Second

// StoredBytes extends topics.Manager.StoredBytes to include the states, dead letters and scheduled records of the
// topics' groups and queues. These are kept in internal topics called state stores. If a state store does not respond,
// its last known sizes are used.
func (b *Broker) StoredBytes(ctx context.Context, list []*catalog.Topic) uint64 {
	sum := b.Topics.StoredBytes(ctx, list)
	ctx, cancel := context.WithTimeout(ctx, stateBytesTimeout)
	defer cancel()
	stores := statestore.Stores{}
	for _, name := range append(statestore.StateTopics(), statestore.Dead, statestore.Schedule) {
		if b.KnowsStateStore(name) {
			stores[name], _ = b.StateStore(ctx, name) // nil after an error, which Measure reports
		}
	}
	ids := make([]ident.TopicID, len(list))
	for i, t := range list {
		ids[i] = t.ID
	}
	b.stateUsage.Forget(func(id ident.TopicID) bool {
		_, exists := b.TopicName(id)
		return !exists
	})
	n, err := b.stateUsage.Measure(ctx, stores, ids)
	if err != nil {
		b.Log().Debug("failed to measure the storage of some groups and queues", "err", err)
	}
	return sum + n
}
