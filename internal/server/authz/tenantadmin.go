package authz

import (
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// A tenant's administrator cannot take its tenant beyond these limits, so that it cannot use up the catalog's
// capacity for access entries, which all tenants share.
const (
	maxTenantIdentities  = 1000
	maxTenantAccessBytes = 2 << 20
)

// isClusterAdmin reports whether the principal may administer all tenants. A nil principal, used when
// authentication is off, may.
func isClusterAdmin(who *acl.Principal) bool { return who == nil || who.Admin }

// checkAction returns an error unless the principal may perform the action that q requests.
func checkAction(who *acl.Principal, q *quirev1.AccessRequest) error {
	if isClusterAdmin(who) {
		return nil
	}
	switch q.Action {
	case quirev1.AccessRequest_ACTION_LIST_TENANTS:
		return nil
	case quirev1.AccessRequest_ACTION_EXPLAIN:
		if who.TenantAdmin || q.Name == "" || q.Name == who.Name {
			return nil
		}
	case quirev1.AccessRequest_ACTION_LIST, quirev1.AccessRequest_ACTION_CREATE, quirev1.AccessRequest_ACTION_REVOKE,
		quirev1.AccessRequest_ACTION_SET_QUOTA, quirev1.AccessRequest_ACTION_SHARE, quirev1.AccessRequest_ACTION_UNSHARE,
		quirev1.AccessRequest_ACTION_LIST_SHARES:
		if who.TenantAdmin && !q.Role {
			return nil
		}
	}
	if who.TenantAdmin {
		return status.New(status.NotPermitted, "%s administers only the identities and shares of tenant %s: the admin role is required", who.Name, who.Tenant)
	}
	return status.New(status.NotPermitted, "the admin role is required to view or change access control")
}

// visibleEntry returns the named entry, or nil if it does not exist or is hidden from the principal. Only
// cluster administrators see roles, tenants and the identities of other tenants.
func (b *aclSnapshot) visibleEntry(who *acl.Principal, name string) *entry {
	if e := b.entries.get(name); e != nil && (isClusterAdmin(who) || e.principal != nil && e.principal.Tenant == who.Tenant) {
		return e
	}
	return nil
}

// checkDelegatedCreate validates a create request of a tenant's administrator. It runs before all other checks,
// whose errors could reveal names outside the tenant.
func (b *aclSnapshot) checkDelegatedCreate(who *acl.Principal, q *quirev1.AccessRequest) error {
	e, prefix := b.visibleEntry(who, entryName(q)), who.Tenant+"/"
	switch {
	case q.Tenant != "" && q.Tenant != who.Tenant:
		return status.New(status.NotPermitted, "%s can only create identities of tenant %s", who.Name, who.Tenant)
	case slices.ContainsFunc(q.Allow, grantsScript) && !who.Allows(acl.Script, "redis"):
		return status.New(status.NotPermitted, "%s cannot grant the permission script, because it does not have it: ask an administrator of the cluster", who.Name)
	case len(q.Roles) > 0:
		return status.New(status.NotPermitted, "roles belong to the cluster, so assigning one requires the admin role: use --allow or --tenant-admin")
	case q.External && (e == nil || !e.identity.External):
		return status.New(status.NotPermitted, "creating an external identity requires the admin role, because external names are shared by all tenants")
	case q.External && !who.Expires.IsZero() && (len(q.Allow) > 0 || q.TenantAdmin):
		return status.New(status.NotPermitted, "the token of %s expires and cannot grant permissions to the external identity %s, "+
			"which does not: use an administrator whose token does not expire", who.Name, q.Name)
	case e == nil && !strings.HasPrefix(q.Name, prefix):
		return status.New(status.NotPermitted, "the name of a new identity must start with %s, such as %[1]s%s", prefix, q.Name)
	case e == nil && b.entries.get(entryName(q)) != nil:
		return status.New(status.NotPermitted, "the name %s is reserved: choose another one", q.Name)
	}
	return nil
}

func grantsScript(rule string) bool {
	r, err := acl.ParseRule(rule)
	return err == nil && r.GrantsScript()
}

// checkDelegatedEntry returns an error if a tenant's administrator may not make a change to an identity. The
// quota limits that the request changes must not exceed the tenant's own limits, and the tokens that gain
// permissions must not outlive the administrator's own token.
func (b *aclSnapshot) checkDelegatedEntry(who *acl.Principal, stored catalog.Access, quota map[string]uint64, granted []acl.Token) error {
	if e := b.visibleEntry(who, identityPrefix+who.Name); e == nil || !e.principal.TenantAdmin {
		return status.New(status.NotPermitted, "%s no longer administers tenant %s", who.Name, who.Tenant)
	}
	outlives := func(t acl.Token) bool {
		return t.Expires.IsZero() || t.Expires.Truncate(time.Second).After(who.Expires)
	}
	if !who.Expires.IsZero() && slices.ContainsFunc(granted, outlives) {
		return status.New(status.NotPermitted, "the token of %s expires at %s and cannot grant permissions to a token that is valid "+
			"for longer: pass a shorter --expires, or revoke the identity's other tokens first", who.Name, who.Expires.UTC().Format(time.RFC3339))
	}
	if tenant := b.entries.get(tenantPrefix + who.Tenant); tenant != nil {
		for limit, most := range tenant.identity.Quota {
			if n := quota[acl.Limit(limit).String()]; most > 0 && n > most {
				return status.New(status.NotPermitted, "quota %s=%d exceeds the limit of %d set for tenant %s", acl.Limit(limit), n, most, who.Tenant)
			}
		}
	}
	old := b.entries.get(stored.Name)
	if old != nil && len(stored.Value) <= len(old.source.Value) {
		return nil
	}
	identities, size := 1, len(stored.Value)
	for _, e := range b.entries.all() {
		if e != old && e.principal != nil && e.principal.Tenant == who.Tenant {
			identities, size = identities+1, size+len(e.source.Value)
		}
	}
	if old == nil && identities > maxTenantIdentities || size > maxTenantAccessBytes {
		return status.New(status.LimitReached, "tenant %s would have %d identities of %d bytes, and the limits are %d and %d: "+
			"revoke unused identities and tokens", who.Tenant, identities, size, maxTenantIdentities, maxTenantAccessBytes)
	}
	return nil
}
