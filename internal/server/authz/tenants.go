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

func (b *aclSnapshot) hasTenant(name string) bool {
	return name == acl.DefaultTenant || b.entries.get(tenantPrefix+name) != nil
}

func errNoTenant(name string) error {
	return status.New(status.TenantNotFound, "tenant %q not found", name)
}

// encodeEntry validates an identity, role or tenant and encodes it as a catalog entry.
func encodeEntry(name string, i *acl.Identity) (catalog.Access, error) {
	err := i.Check()
	if err == nil && strings.HasPrefix(name, identityPrefix) {
		err = i.CheckScope()
	}
	value := i.Encode()
	if err == nil && len(value) > catalog.MaxAccessValue {
		err = status.New(status.LimitReached, "access rules take %d bytes, which exceeds the limit of %d: use prefixes such as orders.*, or move some rules to a role", len(value), catalog.MaxAccessValue)
	}
	return catalog.Access{Name: name, Value: value}, err
}

// withQuota returns the named entry with changes applied to its quota.
func (g *Guard) withQuota(b *aclSnapshot, name string, changes map[string]uint64) (_ catalog.Access, err error) {
	var next acl.Identity
	if e := b.entries.get(name); e != nil {
		next = *e.identity
	}
	if next.Quota, err = next.Quota.With(changes); err != nil {
		return catalog.Access{}, err
	}
	return encodeEntry(name, &next)
}

func (g *Guard) setQuota(ctx context.Context, who *acl.Principal, q *quirev1.AccessRequest) error {
	name := identityPrefix + q.Name
	return g.updateEntry(ctx, func(b *aclSnapshot) (catalog.Access, error) {
		if b.visibleEntry(who, name) == nil {
			return catalog.Access{}, errNoSuchName(q.Name)
		}
		stored, err := g.withQuota(b, name, q.Quota)
		if err == nil && !isClusterAdmin(who) {
			err = b.checkDelegatedEntry(who, stored, q.Quota, nil)
		}
		return stored, err
	})
}

func (g *Guard) createTenant(ctx context.Context, q *quirev1.AccessRequest) error {
	if err := acl.CheckTenant(q.Name); err != nil {
		return err
	}
	return g.updateTenant(ctx, q.Name, func(b *aclSnapshot) (catalog.Access, error) { return g.newTenant(b, q.Name, q.Quota) })
}

// newTenant returns the entry of a tenant that does not exist yet.
func (g *Guard) newTenant(b *aclSnapshot, name string, quota map[string]uint64) (catalog.Access, error) {
	if b.hasTenant(name) {
		return catalog.Access{}, status.New(status.ConditionFailed, "tenant %s already exists: change it with `quire tenant set`", name)
	}
	return g.withQuota(b, tenantPrefix+name, quota)
}

func (g *Guard) setTenantQuota(ctx context.Context, q *quirev1.AccessRequest) error {
	return g.updateEntry(ctx, func(b *aclSnapshot) (catalog.Access, error) {
		if !b.hasTenant(q.Name) {
			return catalog.Access{}, errNoTenant(q.Name)
		}
		return g.withQuota(b, tenantPrefix+q.Name, q.Quota)
	})
}

// deleteTenant deletes a tenant. The tenant must have no identities or topics, so that a later tenant with the
// same name inherits nothing.
func (g *Guard) deleteTenant(ctx context.Context, name string) error {
	if name == acl.DefaultTenant {
		return status.New(status.InvalidArgument, "the default tenant cannot be deleted")
	}
	return g.updateTenant(ctx, name, func(b *aclSnapshot) (catalog.Access, error) { return g.withoutTenant(b, name) })
}

// withoutTenant returns the change that deletes a tenant.
func (g *Guard) withoutTenant(b *aclSnapshot, name string) (catalog.Access, error) {
	if !b.hasTenant(name) {
		return catalog.Access{}, errNoTenant(name)
	}
	for _, e := range b.entries.all() {
		if e.principal != nil && e.principal.Tenant == name {
			return catalog.Access{}, status.New(status.ConditionFailed, "tenant %s still has identities, such as %s: revoke them first", name, e.principal.Name)
		}
	}
	if left := g.tenants.TopicsOf(name); len(left) > 0 {
		return catalog.Access{}, status.New(status.ConditionFailed, "tenant %s still has topics, such as %s: delete them first", name, left[0].Name)
	}
	return catalog.Access{Name: tenantPrefix + name}, nil
}

// listTenants returns all tenants to an administrator. Other clients get their own tenant, with the usage of
// only the topics visible to them.
func (g *Guard) listTenants(ctx context.Context, who *acl.Principal) (list []*quirev1.Tenant) {
	b, all := g.acl.Load(), isClusterAdmin(who)
	names := b.tenants()
	if !all {
		names = []string{who.Tenant}
	}
	for _, name := range names {
		topics := slices.DeleteFunc(g.tenants.TopicsOf(name), func(t *catalog.Topic) bool { return !all && !who.CanSee(t.Name.Short()) })
		m := &quirev1.Tenant{Name: name, Topics: uint64(len(topics)), StoredBytes: g.tenants.StoredBytes(ctx, topics)}
		if e := b.entries.get(tenantPrefix + name); e != nil {
			m.Quota = e.identity.Quota.Values()
		}
		list = append(list, m)
	}
	return list
}

func (b *aclSnapshot) tenants() []string {
	names := []string{acl.DefaultTenant}
	for key := range b.entries.names() {
		if name, is := strings.CutPrefix(key, tenantPrefix); is {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// assignTenant sets the tenant of a new identity. An existing identity cannot be moved, because its tokens
// would then grant access to another tenant.
func (b *aclSnapshot) assignTenant(next *acl.Identity, q *quirev1.AccessRequest) error {
	switch e := b.entries.get(entryName(q)); {
	case q.Role && (q.Tenant != "" || len(q.Quota) > 0 || q.TenantAdmin):
		return status.New(status.InvalidArgument, "a role cannot have a tenant or a quota, or administer a tenant: its rules apply in the tenant of each identity that has the role")
	case q.Tenant == "":
	case !b.hasTenant(q.Tenant):
		return errNoTenant(q.Tenant)
	case e != nil && e.principal.Tenant != q.Tenant:
		return status.New(status.ConditionFailed, "%s already belongs to tenant %s: choose another name, such as %s/%[1]s", q.Name, e.principal.Tenant, q.Tenant)
	case q.Tenant != acl.DefaultTenant:
		next.Tenant = q.Tenant
	}
	return nil
}
