package authz

import (
	"context"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/auth/quota"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

func newHits() *prometheus.CounterVec {
	return prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "quire_quota_hits_total", Help: "Requests throttled or rejected by a tenant or identity quota.",
	}, []string{"tenant", "quota", "outcome"})
}

// Metrics returns the collector of the quota metrics.
func (g *Guard) Metrics() prometheus.Collector { return g.hits }

// openAccounts attaches a quota account, which tracks usage, to each changed tenant and identity in the new snapshot
// that has a quota. One whose quota and permissions are unchanged keeps its account, and so its usage, from the
// old snapshot.
func (g *Guard) openAccounts(next, old *aclSnapshot, changed []string) {
	for _, name := range changed {
		switch e, was := next.entries.get(name), old.entries.get(name); {
		case e == nil:
			if tenant, is := strings.CutPrefix(name, tenantPrefix); is {
				g.hits.DeletePartialMatch(prometheus.Labels{"tenant": tenant})
			}
		case e.identity.Quota == acl.Quota{}:
		case was != nil && was.identity.Quota == e.identity.Quota && (e.principal == nil || e.principal.SameRights(was.principal)):
			e.account = was.account
		default:
			e.account = g.newAccount(name, e)
		}
	}
}

// tenantOf returns the tenant that the entry of a tenant or an identity belongs to.
func tenantOf(name string, e *entry) string {
	if e.principal != nil {
		return e.principal.Tenant
	}
	return strings.TrimPrefix(name, tenantPrefix)
}

// newAccount creates the quota account of a tenant or an identity. A tenant's account covers all of its topics.
// An identity's account counts the topics that it may manage, and the storage of the topics that it may write.
func (g *Guard) newAccount(name string, e *entry) *quota.Account {
	tenant, who := tenantOf(name, e), e.principal
	topics := func(right acl.Rights) []*catalog.Topic {
		return slices.DeleteFunc(g.tenants.TopicsOf(tenant), func(t *catalog.Topic) bool {
			return who != nil && !who.Allows(right, t.Name.Short())
		})
	}
	return quota.NewAccount(quota.Config{
		Owner: strings.Replace(name, "/", " ", 1), Quota: e.identity.Quota,
		Topics: func(ctx context.Context) (int, error) {
			err := g.catalog.SyncCatalog(ctx)
			return len(topics(acl.Manage)), err
		},
		Measure: func(done func(uint64)) {
			g.tasks.Go(func() { done(g.tenants.StoredBytes(g.running, topics(acl.Write))) })
		},
		Hit: func(limit acl.Limit, refused bool) {
			outcome := "slowed"
			if refused {
				outcome = "refused"
			}
			g.hits.WithLabelValues(tenant, limit.String(), outcome).Inc()
		},
	})
}

// meter returns the quota accounts that an identity's requests are charged to: its own and its tenant's. The
// admin, monitor and backup roles are exempt from the tenant's quota, because they are needed most when it is
// exhausted.
func (b *aclSnapshot) meter(who *acl.Principal) (m quota.Meter) {
	if own := b.entries.get(identityPrefix + who.Name).account; own != nil {
		m = append(m, own)
	}
	if e := b.entries.get(tenantPrefix + who.Tenant); e != nil && e.account != nil && !who.Admin && !who.Monitor && !who.Backup {
		m = append(m, e.account)
	}
	return m
}

// ReserveStorage implements coordinator.Quotas. It charges storage that a group or queue needs to the topic's
// tenant, and to each identity that may both write and consume the topic. The quota of an identity that only
// writes is not checked, although the data counts toward it, so that a full producer quota cannot block other
// identities' consumers.
func (g *Guard) ReserveStorage(ctx context.Context, topic string, bytes int, overdraft bool) error {
	name, err := catalog.ParseName(topic)
	if err != nil || !g.authRequired {
		return err
	}
	var m quota.Meter
	for key, e := range g.acl.Load().entries.all() {
		if e.identity.Quota[acl.Storage] == 0 || tenantOf(key, e) != name.Tenant {
			continue
		}
		if e.principal == nil || e.principal.Allows(acl.Write|acl.Share, name.Short()) {
			m = append(m, e.account)
		}
	}
	return m.ReserveStorage(ctx, bytes, overdraft)
}
