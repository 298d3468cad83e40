package authz

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/server/accessfile"
	"github.com/quirelog/quire/status"
)

// The catalog can change only one tenant, role or identity at a time, so an access file is applied in two
// passes. The first makes all changes to an in-memory copy, to validate them. The second makes the same changes
// to the catalog, and validates each again. A concurrent change can therefore stop the second pass, but cannot
// lead to an invalid state. Applying the file again makes the remaining changes.

// stepTimeout limits the time to store one entry.
const stepTimeout = 30 * time.Second

var errNoGuard = status.New(status.NotSupported, "access control is not available on an embedded broker")

// admin returns the client's principal, or nil on a broker without authentication.
func (s *Session) admin() *acl.Principal {
	if !s.Authenticated() {
		return nil
	}
	return s.principal
}

// currentSnapshot returns a snapshot that includes all changes made before the call.
func (s *Session) currentSnapshot(ctx context.Context) (*aclSnapshot, error) {
	if s.guard == nil {
		return nil, errNoGuard
	}
	if err := s.guard.catalog.SyncCatalog(ctx); err != nil {
		return nil, err
	}
	s.guard.reload()
	b := s.guard.acl.Load()
	if len(b.unreadable) > 0 {
		return nil, status.New(status.DataNewer, "this node cannot decode %d access entries: see its log", len(b.unreadable))
	}
	return b, nil
}

// ExportAccessFile returns the entries that the client administers. The caller must have checked that it is an
// administrator of the cluster or of a tenant.
func (s *Session) ExportAccessFile(ctx context.Context) ([]byte, error) {
	b, err := s.currentSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	entries := slices.Collect(maps.Values(b.fileEntries(s.admin())))
	for i := range entries {
		entries[i].AllowMissing = b.checkReferences(s.admin(), &entries[i], &entries[i].Identity) != nil
	}
	return accessfile.Format(entries)
}

// checkReferences returns an error if refs, which holds some of the roles, rules and shares of e, refers to a role, a
// share or a tenant that does not exist. A stored entry can: deleting a role or a share does not change the identities
// that use it, and a tenant's administrator may share topics with any name.
func (b *aclSnapshot) checkReferences(who *acl.Principal, e *accessfile.Entry, refs *acl.Identity) error {
	for _, share := range refs.Shares {
		if isClusterAdmin(who) && !b.hasTenant(share.Reader) { // a tenant must not learn which other tenants exist
			return errNoTenant(share.Reader)
		}
	}
	if e.Kind != accessfile.Identity {
		return nil
	}
	return cmp.Or(b.checkRolesExist(refs.Roles, refs.Backup), acl.CheckRules(cmp.Or(e.Tenant, acl.DefaultTenant), refs.Rules, b.sharesOf))
}

// fileEntries returns the entries that the principal administers, by their name in the catalog.
func (b *aclSnapshot) fileEntries(who *acl.Principal) map[string]accessfile.Entry {
	all := map[string]accessfile.Entry{}
	for key, e := range b.entries.all() {
		kind, name, _ := strings.Cut(key, "/")
		entry := accessfile.Entry{Kind: fileKinds[kind+"/"], Name: name, Identity: *e.identity}
		switch {
		case key == tenantPrefix+acl.DefaultTenant && len(entry.Facts()) == 0:
			// Omit the default tenant if it has no settings. It always exists, whether or not the file lists it.
		case b.visibleEntry(who, key) != nil || key == tenantPrefix+who.Tenant:
			all[key] = entry
		}
	}
	return all
}

var (
	fileKinds     = map[string]accessfile.Kind{tenantPrefix: accessfile.Tenant, rolePrefix: accessfile.Role, identityPrefix: accessfile.Identity}
	entryPrefixes = map[accessfile.Kind]string{accessfile.Tenant: tenantPrefix, accessfile.Role: rolePrefix, accessfile.Identity: identityPrefix}
)

// keyOf returns the name of an entry in the catalog.
func keyOf(e *accessfile.Entry) string { return entryPrefixes[e.Kind] + e.Name }

// ApplyAccessFile creates or updates the tenants, roles and identities that an access file lists, and audits
// each change. It changes nothing unless the whole file is valid. The caller must have checked that the client
// is an administrator of the cluster or of a tenant.
func (s *Session) ApplyAccessFile(ctx context.Context, q *quirev1.AccessFileRequest, file []byte) (*quirev1.AccessFileResponse, error) {
	before, err := s.currentSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	p, err := s.planFile(before, file, q.Prune)
	if err != nil {
		return nil, err
	}
	res := &quirev1.AccessFileResponse{Changes: describeChanges(before.fileEntries(p.who), p.draft.fileEntries(p.who))}
	if res.Plan = fingerprint(res.Changes); !q.Prune {
		res.Unlisted = describeChanges(p.unlisted, nil)
	}
	if q.Plan != "" && q.Plan != res.Plan {
		return nil, status.New(status.ConditionFailed, "the access rules have changed since the dry run, so nothing was applied: review the plan again")
	}
	if q.DryRun {
		return res, nil
	}
	defer s.guard.reload()
	w := newEntryWriter(s.guard)
	for i := range p.steps {
		if err := s.runStep(ctx, w, &p.steps[i]); err != nil {
			return nil, status.New(status.CodeOf(err), "stopped after %d of %d steps, and applying the file again continues: %w", i, len(p.steps), err)
		}
	}
	return res, nil
}

// runStep stores and audits one change from an access file. The change may end the client's own session, which
// cancels ctx. That must not stop the remaining changes.
func (s *Session) runStep(ctx context.Context, w *entryWriter, step *fileStep) (err error) {
	if ctx.Err() != nil && s.Over.Err() == nil {
		return status.New(status.Canceled, "the request was canceled")
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stepTimeout)
	defer cancel()
	if step.tenantLifecycle {
		err = s.guard.updateTenantWith(ctx, w.update, step.entry.Name, step.change)
	} else {
		err = w.update(ctx, step.change)
	}
	if step.entry.Kind == accessfile.Role {
		s = s.About(Subject{Role: step.entry.Name})
	}
	return step.entry.Explain(s.Audit(step.audit, step.entry.Name, err))
}

// describeChanges returns the differences between two sets of entries: tenants first, then roles, then identities.
func describeChanges(before, after map[string]accessfile.Entry) (changes []*quirev1.AccessChange) {
	both := map[string]accessfile.Entry{}
	maps.Copy(both, before)
	maps.Copy(both, after)
	keys := slices.Sorted(maps.Keys(both))
	for _, prefix := range []string{tenantPrefix, rolePrefix, identityPrefix} {
		for _, key := range keys {
			if !strings.HasPrefix(key, prefix) {
				continue
			}
			was, existed := before[key]
			is, exists := after[key]
			c := &quirev1.AccessChange{Action: "update", Kind: string(both[key].Kind), Name: both[key].Name}
			for _, fact := range added(is.Facts(), was.Facts()) {
				c.Details = append(c.Details, "- "+fact)
			}
			for _, fact := range added(was.Facts(), is.Facts()) {
				c.Details = append(c.Details, "+ "+fact)
			}
			switch {
			case existed && exists && len(c.Details) == 0:
				continue
			case key == tenantPrefix+acl.DefaultTenant:
			case !existed:
				c.Action = "create"
			case !exists:
				c.Action = "delete"
				for _, t := range was.Tokens {
					c.Details = append(c.Details, "- token "+t.Hash.ID())
				}
			}
			changes = append(changes, c)
		}
	}
	return changes
}

// added returns the elements of after that are not in before.
func added[T comparable](before, after []T) []T {
	return slices.DeleteFunc(slices.Clone(after), func(item T) bool { return slices.Contains(before, item) })
}

func fingerprint(changes []*quirev1.AccessChange) string {
	h := sha256.New()
	for _, c := range changes {
		fmt.Fprintf(h, "%s %s %s %q\n", c.Action, c.Kind, c.Name, c.Details)
	}
	return fmt.Sprintf("%x", h.Sum(nil)[:12])
}

// fileStep is one change that applying an access file makes to a tenant, role or identity.
type fileStep struct {
	entry accessfile.Entry
	audit string
	// change computes the new catalog entry from a snapshot. tenantLifecycle is set if the step creates or
	// deletes a tenant, in which case it is stored with updateTenant instead of updateEntry.
	change          func(*aclSnapshot) (catalog.Access, error)
	tenantLifecycle bool
}
