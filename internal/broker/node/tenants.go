package node

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// CreateTopic extends topics.Manager.CreateTopic to fail with tenant_not_found if the topic's tenant does not
// exist.
func (b *Broker) CreateTopic(ctx context.Context, name string, typ catalog.TopicType, settings map[string]string) (topics.TopicInfo, error) {
	if n, err := catalog.ParseName(name); err == nil && !n.InDefault() {
		if err := b.checkTenant(ctx, n.Tenant); err != nil {
			return topics.TopicInfo{}, err
		}
	}
	return b.Manager.CreateTopic(ctx, name, typ, settings)
}

func (b *Broker) checkTenant(ctx context.Context, tenant string) error {
	if err := b.RequireFeatureLevel(3, "creating a topic in a non-default tenant or namespace"); err != nil || tenant == catalog.DefaultTenant {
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
