package authz

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

// updateEntry stores the catalog entry that f computes from the current snapshot. If a concurrent change
// conflicts, it calls f again. f returns an entry without a name if there is nothing to change.
func (g *Guard) updateEntry(ctx context.Context, f func(*aclSnapshot) (catalog.Access, error)) error {
	for {
		entries, token, _ := g.catalog.AccessEntries()
		b, _ := buildSnapshot(g.acl.Load(), entries, token, g.log)
		entry, err := f(b)
		if err != nil {
			return err
		}
		if err := b.unreadable[entry.Name]; err != nil {
			return status.New(status.DataNewer, "decode access entry %s: %w", entry.Name, err)
		}
		if entry.Name == "" {
			g.reload()
			return nil
		}
		if err = g.catalog.PutAccess(ctx, entry, token); !errors.Is(err, catalog.ErrConflict) {
			g.reload()
			return err
		}
	}
}

// Bootstrap creates the cluster's certificate authority if it has none. If the callback is not nil and there is
// no administrator, it also creates one and returns true. The callback must save the new administrator's
// credentials. It is called before the identity is stored, so that they cannot be lost, and may be called again
// after a conflict with another node.
func (g *Guard) Bootstrap(ctx context.Context, first func(login, pin string) error) (made bool, err error) {
	err = g.updateEntry(ctx, func(b *aclSnapshot) (catalog.Access, error) {
		if b.authority != nil {
			return catalog.Access{}, nil
		}
		a, err := tlsconf.NewAuthority()
		if err != nil {
			return catalog.Access{}, err
		}
		value, err := a.Encode()
		return catalog.Access{Name: authorityEntry, Value: value}, err
	})
	if err != nil || first == nil {
		return false, err
	}
	err = g.updateEntry(ctx, func(b *aclSnapshot) (catalog.Access, error) {
		// An entry that this version cannot decode may be an administrator.
		if made = b.admins()+len(b.unreadable) == 0; !made {
			return catalog.Access{}, nil
		}
		i := acl.Identity{Roles: []string{acl.RoleAdmin}}
		token := g.newToken(acl.RoleAdmin, &i, 0)
		return catalog.Access{Name: identityPrefix + acl.RoleAdmin, Value: i.Encode()}, first(acl.Credential(acl.RoleAdmin, token), b.authority.Pin())
	})
	return made && err == nil, err
}

// newToken adds a token to the identity i of the given name, and returns it. The token expires after life, or never if life is 0.
func (g *Guard) newToken(name string, i *acl.Identity, life time.Duration) string {
	var random [32]byte
	_, _ = rand.Read(random[:]) // never returns an error
	token := acl.NewToken(random)
	t := g.storedToken(name, token)
	if life > 0 {
		t.Expires = t.Created.Add(life)
	}
	i.Tokens = append(slices.Clone(i.Tokens), t)
	return token
}

// admins counts the administrators that have a non-expiring token.
func (b *aclSnapshot) admins() (n int) {
	for name, e := range b.entries.all() {
		if strings.HasPrefix(name, identityPrefix) && e.isPermanentAdmin() {
			n++
		}
	}
	return n
}

func (e *entry) isPermanentAdmin() bool { return isPermanentAdmin(e.identity) }

func isPermanentAdmin(i *acl.Identity) bool {
	return slices.Contains(i.Roles, acl.RoleAdmin) && slices.ContainsFunc(i.Tokens, func(t acl.Token) bool { return t.Expires.IsZero() })
}

// checkKeepsAdmin returns an error if replacing the named entry with next would leave no administrator with a
// non-expiring token. A nil next means deletion.
func (b *aclSnapshot) checkKeepsAdmin(name string, next *acl.Identity) error {
	if e := b.entries.get(name); e != nil && e.isPermanentAdmin() && b.admins() == 1 && (next == nil || !isPermanentAdmin(next)) {
		return status.New(status.ConditionFailed, "%s is the last administrator with a non-expiring token: create another one first with `quire access create NAME --role admin`",
			strings.TrimPrefix(name, identityPrefix))
	}
	return nil
}

// HandleAccess serves a request that manages identities, roles, tenants or quotas. A nil principal is
// authorized for everything.
func (g *Guard) HandleAccess(ctx context.Context, who *acl.Principal, q *quirev1.AccessRequest) (*quirev1.AccessResponse, error) {
	if q.Action == quirev1.AccessRequest_ACTION_EXPORT {
		return g.export(ctx, who, q.Name)
	}
	if err := checkAction(who, q); err != nil {
		return nil, err
	}
	if who != nil && q.Action == quirev1.AccessRequest_ACTION_EXPLAIN && q.Name == "" {
		q.Name = who.Name
	}
	answer := &quirev1.AccessResponse{Asked: g.authRequired}
	if auditAction(q) != "" { // the request may refer to an entry that another node has just created
		if err := g.catalog.SyncCatalog(ctx); err != nil {
			return nil, err
		}
	}
	switch q.Action {
	case quirev1.AccessRequest_ACTION_LIST:
		answer.Identities = g.acl.Load().list(who)
		return answer, nil
	case quirev1.AccessRequest_ACTION_EXPLAIN:
		return answer, g.explain(who, q, answer)
	case quirev1.AccessRequest_ACTION_CREATE:
		return answer, g.create(ctx, who, q, answer)
	case quirev1.AccessRequest_ACTION_REVOKE:
		return answer, g.revoke(ctx, who, q)
	case quirev1.AccessRequest_ACTION_SET_QUOTA:
		return answer, g.setQuota(ctx, who, q)
	case quirev1.AccessRequest_ACTION_CREATE_TENANT:
		return answer, g.createTenant(ctx, q)
	case quirev1.AccessRequest_ACTION_SET_TENANT_QUOTA:
		return answer, g.setTenantQuota(ctx, q)
	case quirev1.AccessRequest_ACTION_DELETE_TENANT:
		return answer, g.deleteTenant(ctx, q.Name)
	case quirev1.AccessRequest_ACTION_SET_BACKUP_KEY:
		return answer, g.setBackupKey(ctx, q.BackupKey)
	case quirev1.AccessRequest_ACTION_LIST_TENANTS:
		answer.Tenants = g.listTenants(ctx, who)
		return answer, nil
	case quirev1.AccessRequest_ACTION_SHARE, quirev1.AccessRequest_ACTION_UNSHARE:
		return answer, g.changeShare(ctx, who, q)
	case quirev1.AccessRequest_ACTION_LIST_SHARES:
		answer.Shares = g.acl.Load().listShares(who)
		return answer, nil
	}
	return nil, status.New(status.NotSupported, "this broker does not support access action %d: upgrade the broker", q.Action)
}

// auditAction returns the audit action of q, or "" if q changes nothing.
func auditAction(q *quirev1.AccessRequest) string {
	return map[quirev1.AccessRequest_Action]string{
		quirev1.AccessRequest_ACTION_CREATE:           "create access",
		quirev1.AccessRequest_ACTION_REVOKE:           "revoke access",
		quirev1.AccessRequest_ACTION_SET_QUOTA:        "set quota",
		quirev1.AccessRequest_ACTION_CREATE_TENANT:    "create tenant",
		quirev1.AccessRequest_ACTION_SET_TENANT_QUOTA: "set tenant quota",
		quirev1.AccessRequest_ACTION_DELETE_TENANT:    "delete tenant",
		quirev1.AccessRequest_ACTION_SET_BACKUP_KEY:   "change backup key",
		quirev1.AccessRequest_ACTION_SHARE:            "share topics",
		quirev1.AccessRequest_ACTION_UNSHARE:          "unshare topics",
	}[q.Action]
}

// AuditObject returns the object of q for the audit log.
func AuditObject(q *quirev1.AccessRequest) string {
	if q.Action == quirev1.AccessRequest_ACTION_SHARE || q.Action == quirev1.AccessRequest_ACTION_UNSHARE {
		return q.Topic + " with " + q.Tenant
	}
	return strings.TrimSpace(q.Name + " " + q.Token)
}

func errNoSuchName(name string) error {
	return status.NewReason(status.ReasonObjectNotFound, "identity or role %q not found: see `quire access list`", acl.Redact(name))
}

func entryName(q *quirev1.AccessRequest) string {
	if q.Role {
		return rolePrefix + q.Name
	}
	return identityPrefix + q.Name
}

func (g *Guard) create(ctx context.Context, who *acl.Principal, q *quirev1.AccessRequest, answer *quirev1.AccessResponse) error {
	if err := cmp.Or(acl.CheckName(q.Name), checkNotBuiltIn(q)); err != nil {
		return err
	}
	var rules []acl.Rule
	for _, text := range q.Allow {
		r, err := acl.ParseRule(text)
		if err != nil {
			return err
		}
		rules = append(rules, r)
	}
	if _, err := g.Bootstrap(ctx, nil); err != nil {
		return err
	}
	name := entryName(q)
	return g.updateEntry(ctx, func(b *aclSnapshot) (catalog.Access, error) {
		next := acl.Identity{Rules: rules, Roles: q.Roles, Backup: !q.Role && b.grantsBackup(q.Roles), TenantAdmin: q.TenantAdmin}
		if !isClusterAdmin(who) {
			if err := b.checkDelegatedCreate(who, q); err != nil {
				return catalog.Access{}, err
			}
			next.Tenant = who.Tenant
		}
		keptTokens := 0 // number of existing tokens whose permissions stay the same
		if e := b.entries.get(name); e != nil {
			if q.IfAbsent {
				return catalog.Access{}, status.New(status.ConditionFailed, "%s already exists: choose another name", q.Name)
			}
			next.Tokens, next.Tenant, next.Quota = e.identity.Tokens, e.identity.Tenant, e.identity.Quota
			if len(rules)+len(q.Roles) == 0 && !q.TenantAdmin {
				next, keptTokens = *e.identity, len(e.identity.Tokens)
			}
		}
		var err error
		if next.Quota, err = next.Quota.With(q.Quota); err != nil {
			return catalog.Access{}, err
		}
		if len(next.Rules)+len(next.Roles) == 0 && !next.TenantAdmin {
			return catalog.Access{}, status.New(status.InvalidArgument, "%s has no permissions: grant at least one, such as --allow read,write:orders.*", q.Name)
		}
		if err := b.checkRolesExist(next.Roles, next.Backup); err != nil {
			return catalog.Access{}, err
		}
		if next.External = next.External || q.External; !q.Role && !q.External {
			answer.Login = acl.Credential(q.Name, g.newToken(q.Name, &next, time.Duration(min(q.ExpiresS, maxTokenLifetimeSeconds))*time.Second))
		}
		answer.Pin = b.authority.Pin()
		if err := cmp.Or(b.checkRoleName(q), b.assignTenant(&next, q), b.checkKeepsAdmin(name, &next)); err != nil {
			return catalog.Access{}, err
		}
		if !q.Role {
			if err := acl.CheckRules(cmp.Or(next.Tenant, acl.DefaultTenant), rules, b.sharesOf); err != nil {
				return catalog.Access{}, err
			}
		}
		stored, err := encodeEntry(name, &next)
		if err == nil && !isClusterAdmin(who) {
			err = b.checkDelegatedEntry(who, stored, q.Quota, next.Tokens[keptTokens:])
		}
		return stored, err
	})
}

func checkNotBuiltIn(q *quirev1.AccessRequest) error {
	if q.Role && (q.Name == acl.RoleAdmin || q.Name == acl.RoleMonitor) {
		return status.New(status.InvalidArgument, "built-in role %s cannot be redefined", q.Name)
	}
	return nil
}

// checkRolesExist returns an error if one of the roles is neither built in nor user-defined. The role name
// "backup" counts as built in only if the backup argument is true.
func (b *aclSnapshot) checkRolesExist(roles []string, backup bool) error {
	for _, role := range roles {
		builtIn := role == acl.RoleAdmin || role == acl.RoleMonitor || role == acl.RoleBackup && backup
		if !builtIn && b.role(role) == nil {
			return status.New(status.InvalidArgument, "role %q not found: use admin, monitor, backup, or a role created with `quire access role`", role)
		}
	}
	return nil
}

// maxTokenLifetimeSeconds is 100 years.
const maxTokenLifetimeSeconds = 100 * 365 * 24 * 3600

func (g *Guard) revoke(ctx context.Context, who *acl.Principal, q *quirev1.AccessRequest) error {
	// A user may pass the token itself instead of its ID. Keep it out of errors and the audit log.
	q.Token = acl.Redact(q.Token)
	name := entryName(q)
	return g.updateEntry(ctx, func(b *aclSnapshot) (catalog.Access, error) {
		e := b.visibleEntry(who, name)
		if e == nil {
			return catalog.Access{}, errNoSuchName(q.Name)
		}
		if q.Token == "" {
			return catalog.Access{Name: name}, b.checkKeepsAdmin(name, nil)
		}
		next := *e.identity
		next.Tokens = slices.DeleteFunc(slices.Clone(next.Tokens), func(t acl.Token) bool { return t.Hash.ID() == q.Token })
		if len(next.Tokens) == len(e.identity.Tokens) {
			return catalog.Access{}, status.NewReason(status.ReasonObjectNotFound, "token %q of %s not found: see `quire access list`",
				q.Token, q.Name)
		}
		return catalog.Access{Name: name, Value: next.Encode()}, b.checkKeepsAdmin(name, &next)
	})
}

func (g *Guard) explain(who *acl.Principal, q *quirev1.AccessRequest, answer *quirev1.AccessResponse) error {
	right, err := acl.ParseRights(q.Right)
	if err != nil {
		return err
	}
	if _, err := catalog.ParseName(q.Topic); err != nil {
		return err
	}
	e := g.acl.Load().visibleEntry(who, identityPrefix+q.Name)
	if e == nil {
		answer.Why = "identity not found"
		return nil
	}
	answer.Allowed, answer.Why = e.principal.Explain(right, q.Topic)
	return nil
}

func (b *aclSnapshot) list(who *acl.Principal) (all []*quirev1.Identity) {
	for _, key := range slices.Sorted(b.entries.names()) {
		i := b.entries.get(key).identity
		kind, name, _ := strings.Cut(key, "/")
		if kind+"/" == tenantPrefix || b.visibleEntry(who, key) == nil {
			continue
		}
		m := &quirev1.Identity{
			Name: name, Role: kind+"/" == rolePrefix, Roles: i.Roles, External: i.External, Tenant: i.Tenant, Quota: i.Quota.Values(),
			TenantAdmin: i.TenantAdmin,
		}
		for _, r := range i.Rules {
			m.Allow = append(m.Allow, r.String())
		}
		for _, t := range i.Tokens {
			one := &quirev1.Token{Id: t.Hash.ID(), CreatedUs: t.Created.UnixMicro()}
			if !t.Expires.IsZero() {
				one.ExpiresUs = t.Expires.UnixMicro()
			}
			if !t.Used.IsZero() {
				one.UsedUs = t.Used.UnixMicro()
			}
			m.Tokens = append(m.Tokens, one)
		}
		all = append(all, m)
	}
	return all
}
