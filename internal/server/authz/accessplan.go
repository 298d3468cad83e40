package authz

import (
	"cmp"
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/server/accessfile"
	"github.com/quirelog/quire/status"
)

// An access file may fill the catalog's capacity for access entries, except for space reserved for four
// internal entries: the certificate authority, the backup key, the time of the last backup and the retired secrets.
const (
	hiddenEntries     = 4
	maxFileEntries    = catalog.MaxAccess - hiddenEntries
	maxFileEntryBytes = catalog.MaxAccessBytes - hiddenEntries*catalog.MaxAccessValue
)

// filePlan is the ordered list of catalog changes that are needed to apply an access file.
type filePlan struct {
	guard   *Guard
	session *Session
	// who is the session's administrator, or nil on a broker without authentication.
	who *acl.Principal
	// draft is a private copy of the tenants, roles and identities, with the changes planned so far applied to
	// it.
	draft *aclSnapshot
	// bytes is the total encoded size of all tenants, roles and identities after the changes planned so far.
	bytes int
	steps []fileStep
	// unlisted holds the entries that the administrator could delete and that the file does not list.
	unlisted map[string]accessfile.Entry
}

// planFile parses a file and returns the steps that apply it to the given snapshot, or the first step's error.
func (s *Session) planFile(before *aclSnapshot, file []byte, prune bool) (*filePlan, error) {
	g, who := s.guard, s.admin()
	g.planMu.Lock()
	defer g.planMu.Unlock()
	entries, err := accessfile.Parse(file)
	if err != nil {
		return nil, err
	}
	p := &filePlan{guard: g, session: s, who: who, draft: &aclSnapshot{entries: before.entries.clone()}, unlisted: before.fileEntries(who)}
	for _, e := range before.entries.all() {
		p.bytes += len(e.source.Value)
	}
	for i := range entries {
		delete(p.unlisted, keyOf(&entries[i]))
	}
	if !isClusterAdmin(who) {
		delete(p.unlisted, tenantPrefix+who.Tenant)
	}
	steps := p.updates(entries)
	if prune {
		steps = append(steps, p.deletions()...)
	}
	for i := range steps {
		if err := p.try(&steps[i]); err != nil {
			return nil, steps[i].entry.Explain(err)
		}
	}
	for i := range entries {
		e := &entries[i]
		if stored, _ := compare(p.draft.entries.get(keyOf(e)), e); len(stored.Shares) < len(e.Shares) {
			return nil, e.Explain(status.New(status.ConditionFailed, "it shares topics with tenant %s, which the file does not list "+
				"and pruning would delete", added(stored.Shares, e.Shares)[0].Reader))
		}
	}
	return p, nil
}

// updates returns the changes for the tenants, roles and identities that the file lists, ordered so that each
// is stored after those that it refers to.
func (p *filePlan) updates(entries []accessfile.Entry) []fileStep {
	var newTenants, tenants, roles, admins, others []fileStep
	step := func(e *accessfile.Entry, audit string, f func(*aclSnapshot, *accessfile.Entry) (catalog.Access, error)) fileStep {
		return fileStep{entry: *e, audit: audit, change: func(b *aclSnapshot) (catalog.Access, error) { return f(b, e) }}
	}
	for i := range entries {
		switch e := &entries[i]; {
		case e.Kind == accessfile.Tenant:
			if isClusterAdmin(p.who) && !p.draft.hasTenant(e.Name) {
				create := step(e, "create tenant", p.createTenant)
				create.tenantLifecycle = true
				newTenants = append(newTenants, create)
			}
			tenants = append(tenants, step(e, "change tenant", p.putTenant))
		case e.Kind == accessfile.Role:
			roles = append(roles, step(e, "create access", p.putRole))
		case slices.Contains(e.Roles, acl.RoleAdmin):
			// Apply administrators before other identities, so that a new administrator exists before an old one is
			// demoted.
			admins = append(admins, step(e, "create access", p.putIdentity))
		default:
			others = append(others, step(e, "create access", p.putIdentity))
		}
	}
	return slices.Concat(newTenants, tenants, roles, admins, others)
}

// deletions returns the changes that delete what the file does not list. Roles and tenants come last, because
// they can be deleted only once no identity refers to them.
func (p *filePlan) deletions() (steps []fileStep) {
	for _, prefix := range []string{identityPrefix, rolePrefix, tenantPrefix} {
		for _, key := range slices.Sorted(maps.Keys(p.unlisted)) {
			e := p.unlisted[key]
			if entryPrefixes[e.Kind] != prefix {
				continue
			}
			step := fileStep{entry: e, audit: "revoke access", change: func(b *aclSnapshot) (catalog.Access, error) { return p.remove(b, &e) }}
			if key == tenantPrefix+acl.DefaultTenant {
				step.audit = "change tenant"
			} else if e.Kind == accessfile.Tenant {
				step.audit, step.tenantLifecycle = "delete tenant", true
			}
			steps = append(steps, step)
		}
	}
	return steps
}

// try applies one change to the plan's private copy of the access entries, and adds it to the plan unless it
// has no effect.
func (p *filePlan) try(step *fileStep) error {
	stored, err := step.change(p.draft)
	if err != nil || stored.Name == "" {
		return err
	}
	p.steps = append(p.steps, *step)
	for step.tenantLifecycle {
		unshared, err := p.guard.withoutSharesTo(p.draft, step.entry.Name)
		if err != nil || unshared.Name == "" {
			return cmp.Or(err, p.store(stored))
		}
		if err := p.store(unshared); err != nil {
			return err
		}
	}
	return p.store(stored)
}

// store puts an entry into the plan's private copy of the access entries.
func (p *filePlan) store(stored catalog.Access) error {
	if old := p.draft.entries.get(stored.Name); old != nil {
		p.bytes -= len(old.source.Value)
	}
	if stored.Value == nil {
		p.draft.entries.set(stored.Name, nil)
		return nil
	}
	if err := p.draft.putDraft(&stored); err != nil {
		return err
	}
	p.bytes += len(stored.Value)
	if p.draft.entries.len > maxFileEntries || p.bytes > maxFileEntryBytes {
		return status.New(status.LimitReached, "the cluster would exceed its limit of %d tenants, roles and identities with %d bytes in all",
			maxFileEntries, maxFileEntryBytes)
	}
	return nil
}

// compare returns the stored definition of an entry, which is empty if it is missing, and reports whether it matches
// the file. An entry that matches is not validated, so an exported file can always be applied.
func compare(stored *entry, e *accessfile.Entry) (old acl.Identity, same bool) {
	if stored == nil {
		return old, false
	}
	was := accessfile.Entry{Identity: *stored.identity}
	return was.Identity, slices.Equal(was.Facts(), e.Facts())
}

func (p *filePlan) createTenant(b *aclSnapshot, e *accessfile.Entry) (catalog.Access, error) {
	stored, err := p.guard.newTenant(b, e.Name, e.Quota.Values())
	return stored, cmp.Or(p.checkStillAdmin(b), err)
}

func (p *filePlan) putTenant(b *aclSnapshot, e *accessfile.Entry) (catalog.Access, error) {
	if !isClusterAdmin(p.who) && e.Name != p.who.Tenant {
		return catalog.Access{}, status.New(status.NotPermitted, "%s administers only tenant %s", p.who.Name, p.who.Tenant)
	}
	stored := b.entries.get(keyOf(e))
	old, same := compare(stored, e)
	switch {
	case !b.hasTenant(e.Name):
		return catalog.Access{}, errNoTenant(e.Name)
	case same, stored == nil && len(e.Facts()) == 0:
		return catalog.Access{}, nil
	case !isClusterAdmin(p.who) && e.Quota != old.Quota:
		return catalog.Access{}, status.New(status.NotPermitted, "changing the quota of a tenant requires the admin role: keep the values of `quire access export`")
	}
	if err := p.checkReferences(b, e, &acl.Identity{Shares: added(old.Shares, e.Shares)}); err != nil {
		return catalog.Access{}, err
	}
	next, err := encodeEntry(keyOf(e), &e.Identity)
	return next, cmp.Or(p.checkStillAdmin(b), err)
}

// checkReferences checks the references that an entry gains, unless it allows missing ones.
func (p *filePlan) checkReferences(b *aclSnapshot, e *accessfile.Entry, gained *acl.Identity) error {
	if err := b.checkReferences(p.who, e, gained); err != nil && !e.AllowMissing {
		return err
	}
	return nil
}

func (p *filePlan) putRole(b *aclSnapshot, e *accessfile.Entry) (catalog.Access, error) {
	q := &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_CREATE, Role: true, Name: e.Name}
	if err := checkAction(p.who, q); err != nil {
		return catalog.Access{}, err
	}
	if _, same := compare(b.entries.get(keyOf(e)), e); same {
		return catalog.Access{}, nil
	}
	if err := cmp.Or(checkNotBuiltIn(q), b.checkRoleName(q), checkHasPermissions(e), p.checkStillAdmin(b)); err != nil {
		return catalog.Access{}, err
	}
	return encodeEntry(keyOf(e), &e.Identity)
}

func checkHasPermissions(e *accessfile.Entry) error {
	if len(e.Rules)+len(e.Roles) == 0 && !e.TenantAdmin {
		return status.New(status.InvalidArgument, "it has no permissions: add at least one, such as `allow: [read:orders.*]`")
	}
	return nil
}

func (p *filePlan) putIdentity(b *aclSnapshot, e *accessfile.Entry) (catalog.Access, error) {
	key := keyOf(e)
	old, same := compare(b.visibleEntry(p.who, key), e)
	if same {
		return catalog.Access{}, nil
	}
	// Build the request that `quire access create` would send to grant only the permissions that the file adds.
	// This lets the same checks decide whether the caller may grant them.
	gain := &quirev1.AccessRequest{
		Name: e.Name, Tenant: cmp.Or(e.Tenant, acl.DefaultTenant), External: e.External,
		Roles: added(old.Roles, e.Roles), TenantAdmin: e.TenantAdmin && !old.TenantAdmin, Quota: e.Quota.Values(),
	}
	rules := added(old.Rules, e.Rules)
	for _, r := range rules {
		gain.Allow = append(gain.Allow, r.String())
	}
	maps.DeleteFunc(gain.Quota, func(name string, limit uint64) bool { return old.Quota.Values()[name] == limit })
	if !isClusterAdmin(p.who) {
		if err := b.checkDelegatedCreate(p.who, gain); err != nil {
			return catalog.Access{}, err
		}
	}
	next := e.Identity
	next.Tokens = old.Tokens
	next.Backup = b.grantsBackup(gain.Roles) || old.Backup && slices.Contains(next.Roles, acl.RoleBackup)
	if err := cmp.Or(
		checkHasPermissions(e), b.assignTenant(&next, gain),
		p.checkReferences(b, e, &acl.Identity{Roles: gain.Roles, Backup: next.Backup, Rules: rules}), p.checkKeepsAdmins(b, key, &next), p.checkStillAdmin(b),
	); err != nil {
		return catalog.Access{}, err
	}
	stored, err := encodeEntry(key, &next)
	if err != nil || isClusterAdmin(p.who) {
		return stored, err
	}
	var granted []acl.Token
	if len(rules) > 0 || gain.TenantAdmin {
		granted = next.Tokens
	}
	return stored, b.checkDelegatedEntry(p.who, stored, gain.Quota, granted)
}

// remove deletes an entry that the file does not list. The default tenant only loses its quota and shares.
func (p *filePlan) remove(b *aclSnapshot, e *accessfile.Entry) (catalog.Access, error) {
	key := keyOf(e)
	if b.visibleEntry(p.who, key) == nil {
		return catalog.Access{}, nil
	}
	if err := p.checkStillAdmin(b); err != nil {
		return catalog.Access{}, err
	}
	switch e.Kind {
	case accessfile.Identity:
		return catalog.Access{Name: key}, p.checkKeepsAdmins(b, key, nil)
	case accessfile.Tenant:
		if e.Name != acl.DefaultTenant {
			return p.guard.withoutTenant(b, e.Name)
		}
	case accessfile.Role:
		for _, member := range b.entries.all() {
			if member.principal != nil && slices.Contains(member.identity.Roles, e.Name) {
				return catalog.Access{}, status.New(status.ConditionFailed, "identity %s still has it", member.principal.Name)
			}
		}
	}
	return catalog.Access{Name: key}, nil
}

// checkKeepsAdmins returns an error if replacing the entry with next would take away the caller's own
// administrator access, or leave no administrator with a non-expiring token.
func (p *filePlan) checkKeepsAdmins(b *aclSnapshot, key string, next *acl.Identity) error {
	if p.who != nil && key == identityPrefix+p.who.Name && !p.session.wouldAdminister(next) {
		return status.New(status.ConditionFailed, "this would take away your own access as an administrator: keep %s as it is, "+
			"or apply the file as another administrator", p.who.Name)
	}
	return b.checkKeepsAdmin(key, next)
}

// checkStillAdmin returns an error if the administrator has been demoted since it sent the file, or its credentials
// have been revoked or have expired.
func (p *filePlan) checkStillAdmin(b *aclSnapshot) error {
	if p.who == nil {
		return nil
	}
	if e := b.entries.get(identityPrefix + p.who.Name); e == nil || e.principal.Tenant != p.who.Tenant || !p.session.wouldAdminister(e.identity) {
		return status.New(status.NotPermitted, "%s is no longer an administrator, or its credentials are no longer valid", p.who.Name)
	}
	return nil
}

// wouldAdminister reports whether the client would still be an administrator, of the cluster or of its tenant
// as it is now, if its identity were replaced by i. Its credentials must also remain valid. A nil i means that
// the identity is deleted.
func (s *Session) wouldAdminister(i *acl.Identity) bool {
	now := s.guard.clock()
	if i == nil || !s.expires.IsZero() && !now.Before(s.expires) {
		return false
	}
	valid := i.External
	if s.token != nil {
		_, valid = i.Valid(*s.token, now)
	}
	return valid && (s.principal.Admin && slices.Contains(i.Roles, acl.RoleAdmin) || s.principal.TenantAdmin && i.TenantAdmin)
}
