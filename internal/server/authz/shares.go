package authz

import (
	"context"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// sharesOf implements acl.SharesOf. A share grants another tenant access to a tenant's topics. Shares are
// stored in the owning tenant's catalog entry, so they are deleted, backed up and restored with it.
func (b *aclSnapshot) sharesOf(owner string) []acl.TopicShare {
	if e := b.entries.get(tenantPrefix + owner); e != nil {
		return e.identity.Shares
	}
	return nil
}

// buildPrincipals computes the effective permissions of the changed identities. They depend on the roles and the tenants'
// shares, so if one of those has changed, it replaces all identities. It returns changed with the names of those added.
func (b *aclSnapshot) buildPrincipals(changed []string) []string {
	isIdentity := func(key string) bool { return strings.HasPrefix(key, identityPrefix) }
	if grants := slices.DeleteFunc(slices.Clone(changed), isIdentity); len(grants) > 0 {
		changed = grants
		for key := range b.entries.names() {
			if isIdentity(key) {
				changed = append(changed, key)
			}
		}
	}
	for _, key := range changed {
		name, ok := strings.CutPrefix(key, identityPrefix)
		if e := b.entries.get(key); ok && e != nil {
			b.entries.set(key, &entry{source: e.source, identity: e.identity, principal: e.identity.Principal(name, b.role).WithShares(b.sharesOf)})
		}
	}
	return changed
}

// changeShare adds or removes a share, which grants one tenant access to topics of another.
func (g *Guard) changeShare(ctx context.Context, who *acl.Principal, q *quirev1.AccessRequest) error {
	tenant := acl.DefaultTenant
	if who != nil {
		tenant = who.Tenant
	}
	share, err := acl.NewShare(tenant, q.Topic, q.Tenant)
	if err != nil {
		return err
	}
	if !isClusterAdmin(who) && share.Owner() != tenant {
		return status.New(status.NotPermitted, "%s can only share topics of tenant %s", who.Name, tenant)
	}
	return g.updateEntry(ctx, func(b *aclSnapshot) (catalog.Access, error) {
		old := b.sharesOf(share.Owner())
		switch exists := slices.Contains(old, share); {
		case !b.hasTenant(share.Owner()):
			return catalog.Access{}, errNoTenant(share.Owner())
		case q.Action == quirev1.AccessRequest_ACTION_UNSHARE && !exists:
			return catalog.Access{}, status.New(status.InvalidArgument, "%s is not shared with tenant %s: see `quire tenant shares`", share.Topic, share.Reader)
		case q.Action == quirev1.AccessRequest_ACTION_UNSHARE:
			return g.withShares(b, share.Owner(), slices.DeleteFunc(slices.Clone(old), func(s acl.TopicShare) bool { return s == share }))
		case exists:
			return catalog.Access{}, nil
		case isClusterAdmin(who) && !b.hasTenant(share.Reader): // a tenant must not learn which other tenants exist
			return catalog.Access{}, errNoTenant(share.Reader)
		}
		return g.withShares(b, share.Owner(), append(slices.Clone(old), share))
	})
}

// withShares returns a tenant's catalog entry with a new list of the topics that it shares with other tenants.
func (g *Guard) withShares(b *aclSnapshot, owner string, shares []acl.TopicShare) (catalog.Access, error) {
	var next acl.Identity
	if e := b.entries.get(tenantPrefix + owner); e != nil {
		next = *e.identity
	}
	next.Shares = shares
	return encodeEntry(tenantPrefix+owner, &next)
}

// updateTenant creates or deletes a tenant's catalog entry, like updateEntry. After checking that f would
// succeed, it first removes all topic shares that name the tenant, so that a new tenant never inherits one.
func (g *Guard) updateTenant(ctx context.Context, tenant string, f func(*aclSnapshot) (catalog.Access, error)) error {
	return g.updateTenantWith(ctx, g.updateEntry, tenant, f)
}

// entryChange computes a new catalog entry from a snapshot.
type entryChange = func(*aclSnapshot) (catalog.Access, error)

// updateTenantWith is like updateTenant, and stores each entry with update.
func (g *Guard) updateTenantWith(ctx context.Context, update func(context.Context, entryChange) error, tenant string, f entryChange) error {
	for {
		removed := false
		err := update(ctx, func(b *aclSnapshot) (catalog.Access, error) {
			entry, err := f(b)
			if removed = false; err != nil || entry.Name == "" {
				return entry, err
			}
			unshared, err := g.withoutSharesTo(b, tenant)
			if removed = unshared.Name != ""; removed {
				return unshared, err
			}
			return entry, err
		})
		if err != nil || !removed {
			return err
		}
	}
}

// withoutSharesTo finds the first tenant that shares topics with the given tenant, and returns its catalog
// entry with those shares removed. The entry has no name if there is no such tenant.
func (g *Guard) withoutSharesTo(b *aclSnapshot, reader string) (catalog.Access, error) {
	toReader := func(s acl.TopicShare) bool { return s.Reader == reader }
	first := ""
	for key, e := range b.entries.all() {
		if slices.ContainsFunc(e.identity.Shares, toReader) && (first == "" || key < first) {
			first = key
		}
	}
	owner, found := strings.CutPrefix(first, tenantPrefix)
	if !found {
		return catalog.Access{}, nil
	}
	return g.withShares(b, owner, slices.DeleteFunc(slices.Clone(b.sharesOf(owner)), toReader))
}

// listShares returns the topic shares that the principal may see. A cluster administrator sees all of them. A
// tenant's administrator sees those granted by or to its tenant.
func (b *aclSnapshot) listShares(who *acl.Principal) (list []*quirev1.Share) {
	for _, owner := range b.tenants() {
		for _, s := range b.sharesOf(owner) {
			if isClusterAdmin(who) || who.Tenant == owner || who.Tenant == s.Reader {
				list = append(list, &quirev1.Share{Topic: s.Topic, Reader: s.Reader})
			}
		}
	}
	return list
}
