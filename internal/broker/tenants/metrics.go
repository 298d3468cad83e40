package tenants

import (
	"context"
	"fmt"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/broker/metrics"
)

// maxMeasuredTenants limits the number of tenants whose storage is exported.
const maxMeasuredTenants = 1000

// Collector returns the collector of the storage of tenants that have a storage quota. Measuring a tenant contacts
// the leaders of all its ranges, so only the leader of the control plane does it. spawn is metrics.Source.Spawn.
func (tn *Tenants) Collector(spawn func(func(context.Context)) bool) prometheus.Collector {
	used := prometheus.NewDesc("quire_tenant_storage_bytes",
		"Storage that counts toward the tenant's quota, in bytes. Only the leader of the control plane exports it.", []string{"tenant"}, nil)
	limit := prometheus.NewDesc("quire_tenant_storage_quota_bytes",
		"Storage quota of the tenant, in bytes. Only the leader of the control plane exports it.", []string{"tenant"}, nil)
	measure := func(ctx context.Context, s *metrics.Sample) error {
		if !tn.cfg.Control.Root().Leading() {
			return nil
		}
		quotas := tn.storageQuotas()
		for i, q := range quotas {
			if i == maxMeasuredTenants {
				return fmt.Errorf("%d tenants have a storage quota, but metrics cover only the first %d", len(quotas), maxMeasuredTenants)
			}
			bytes := tn.StoredBytes(ctx, tn.TopicsOf(q.tenant))
			if err := ctx.Err(); err != nil {
				return err
			}
			s.Add(used, float64(bytes), q.tenant)
			s.Add(limit, float64(q.bytes), q.tenant)
		}
		return nil
	}
	return metrics.NewSampler(metrics.Source{
		Name: "tenants", Descs: []*prometheus.Desc{used, limit}, Measure: measure, Spawn: spawn, Log: tn.cfg.Log,
	})
}

type storageQuota struct {
	tenant string
	bytes  uint64
}

// storageQuotas returns the tenants that have a storage quota, in name order.
func (tn *Tenants) storageQuotas() (list []storageQuota) {
	entries, _, _ := tn.cfg.Access.AccessEntries()
	for e := range entries.All() {
		name, ok := strings.CutPrefix(e.Name, acl.TenantEntry)
		if !ok {
			continue
		}
		// Skip tenant entries that cannot be decoded. Package authz already logs them.
		if tenant, err := acl.Decode(e.Value); err == nil && tenant.Quota[acl.Storage] > 0 {
			list = append(list, storageQuota{name, tenant.Quota[acl.Storage]})
		}
	}
	return list
}
