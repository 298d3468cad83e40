package authz

import (
	"context"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

const (
	// quotaSurveyTimeout limits the wait for measurements. After it, the last known sizes are used.
	quotaSurveyTimeout     = time.Second
	quotaSurveyConcurrency = 8
	// quotaSurveySpacing is the time that each further account adds to the interval between measurements, so that
	// polling the status measures at most 20 accounts per second.
	quotaSurveySpacing = 50 * time.Millisecond
)

// FullQuota is a storage quota that is used up.
type FullQuota struct {
	// Identity is empty for the quota of the whole tenant.
	Tenant, Identity string
	Used, Limit      uint64
}

// FullQuotas returns the storage quotas that are used up, those of tenants first. g may be nil.
func (g *Guard) FullQuotas(ctx context.Context) []FullQuota {
	return g.fullQuotas(ctx, func(string, *entry) bool { return true })
}

// FullQuotasOfConsumers is like FullQuotas for the quotas of a topic's tenant and of the identities that may consume it.
func (g *Guard) FullQuotasOfConsumers(ctx context.Context, topic string) []FullQuota {
	name, err := catalog.ParseName(topic)
	return g.fullQuotas(ctx, func(key string, e *entry) bool {
		return err == nil && tenantOf(key, e) == name.Tenant && (e.principal == nil || e.principal.Allows(acl.Share, name.Short()))
	})
}

func (g *Guard) fullQuotas(ctx context.Context, match func(key string, e *entry) bool) []FullQuota {
	if g == nil || !g.authRequired { // without authentication, no quota is enforced
		return nil
	}
	entries := &g.acl.Load().entries
	var keys []string
	for key, e := range entries.all() {
		if e.account != nil && e.identity.Quota[acl.Storage] > 0 && match(key, e) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	ctx, cancel := context.WithTimeout(ctx, quotaSurveyTimeout)
	defer cancel()
	found := make([]FullQuota, len(keys))
	var measuring errgroup.Group
	measuring.SetLimit(quotaSurveyConcurrency)
	for i, key := range keys {
		measuring.Go(func() error {
			e := entries.get(key)
			if used, full := e.account.StorageFull(ctx, time.Duration(len(keys)-1)*quotaSurveySpacing); full {
				found[i] = FullQuota{Tenant: tenantOf(key, e), Used: used, Limit: e.identity.Quota[acl.Storage]}
				if e.principal != nil {
					found[i].Identity = e.principal.Name
				}
			}
			return nil
		})
	}
	_ = measuring.Wait() // the goroutines always return nil
	found = slices.DeleteFunc(found, func(q FullQuota) bool { return q.Limit == 0 })
	slices.SortStableFunc(found, func(a, b FullQuota) int { return strings.Compare(a.Identity, b.Identity) })
	return found
}
