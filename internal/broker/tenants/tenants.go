// Package tenants relates topics to their tenants: it creates a topic only in a tenant that exists, lists a tenant's topics,
// and measures the storage that counts toward its quota. It checks no permissions and enforces no quotas.
package tenants

import (
	"context"
	"log/slog"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/broker/access"
	"github.com/quirelog/quire/internal/broker/logs"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/status"
)

// Config holds the dependencies of Tenants.
type Config struct {
	Control     *controlplane.Control
	Topics      *topics.Manager
	Access      *access.Catalog
	Log         *slog.Logger
	Logs        *logs.Reader
	StateStores StateStores
}

// StateStores opens the internal topics that hold the state of groups and queues.
type StateStores interface {
	KnowsStateStore(name string) bool
	StateStore(ctx context.Context, name string) (*statestore.Store, error)
}

// Tenants creates, lists and measures the topics of tenants. It is safe for concurrent use.
type Tenants struct {
	cfg        Config
	stateUsage statestore.Meter
}

// New returns the Tenants of a broker.
func New(cfg Config) *Tenants { return &Tenants{cfg: cfg} }

// CreateTopic extends topics.Admin.CreateTopic to fail with tenant_not_found if the topic's tenant does not
// exist.
func (tn *Tenants) CreateTopic(ctx context.Context, name string, typ catalog.TopicType, settings map[string]string) (topics.TopicInfo, error) {
	if err := tn.checkTenantOf(ctx, name); err != nil {
		return topics.TopicInfo{}, err
	}
	return tn.cfg.Topics.Admin().CreateTopic(ctx, name, typ, settings)
}

// CreateRestoredTopic extends topics.Admin.CreateRestoredTopic as CreateTopic does.
func (tn *Tenants) CreateRestoredTopic(
	ctx context.Context, name string, typ catalog.TopicType, settings map[string]string, starts catalog.PartitionStarts,
) (topics.TopicInfo, error) {
	if err := tn.checkTenantOf(ctx, name); err != nil {
		return topics.TopicInfo{}, err
	}
	return tn.cfg.Topics.Admin().CreateRestoredTopic(ctx, name, typ, settings, starts)
}

func (tn *Tenants) checkTenantOf(ctx context.Context, topic string) error {
	if n, err := catalog.ParseName(topic); err == nil && !n.InDefault() {
		return tn.CheckTenant(ctx, n.Tenant)
	}
	return nil
}

// CheckTenant returns tenant_not_found if a tenant does not exist, after syncing the catalog.
func (tn *Tenants) CheckTenant(ctx context.Context, tenant string) error {
	if tenant == catalog.DefaultTenant {
		return nil
	}
	if err := tn.cfg.Control.Barrier(ctx); err != nil {
		return err
	}
	entries, _, _ := tn.cfg.Access.AccessEntries()
	if entries.Get(acl.TenantEntry+tenant) == nil {
		return status.New(status.TenantNotFound, "tenant %q not found", tenant)
	}
	return nil
}
