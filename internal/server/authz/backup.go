package authz

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// requireBackupRole returns an error unless the client is authorized to take backups.
func (s *Session) requireBackupRole() error {
	if s.principal.Admin || s.principal.Backup {
		return nil
	}
	return s.Audit("back up", "", errNoBackupRole(s.principal))
}

func errNoBackupRole(who *acl.Principal) error {
	return status.New(status.NotPermitted, "%s does not have permission to take backups: the built-in backup or admin role is required", who.Name)
}

// export returns, for a backup, the page of access entries that starts after the given name. If the caller's
// identity is nil, no permission is required.
func (g *Guard) export(ctx context.Context, who *acl.Principal, after string) (*quirev1.AccessResponse, error) {
	if who != nil && !who.Admin && !who.Backup {
		return nil, errNoBackupRole(who)
	}
	// A lagging node must not export a token that was already revoked.
	if err := g.catalog.SyncCatalog(ctx); err != nil {
		return nil, err
	}
	stored, _, _ := g.catalog.AccessEntries()
	var entries []acl.Entry
	for e := range stored.All() {
		entries = append(entries, acl.Entry(*e))
	}
	var nonce acl.Nonce
	_, _ = rand.Read(nonce[:]) // never returns an error
	page, next, err := acl.ExportAfter(entries, after, nonce)
	if err != nil {
		return nil, err
	}
	encoded, err := json.Marshal(page)
	return &quirev1.AccessResponse{Asked: g.authRequired, Export: encoded, Next: next}, err
}

// setBackupKey stores the backup key in the catalog, where later exports of the access entries find it. An
// empty key removes the stored one.
func (g *Guard) setBackupKey(ctx context.Context, key []byte) error {
	if len(key) > 0 {
		if _, err := acl.ParseBackupKey(key); err != nil {
			return err
		}
	}
	return g.updateEntry(ctx, func(*aclSnapshot) (catalog.Access, error) {
		return catalog.Access{Name: acl.BackupKeyEntry, Value: slices.Clone(key)}, nil
	})
}

// grantsBackup reports whether a list of roles that is being assigned includes the built-in backup role. A user-defined
// role of that name takes precedence, so scripts that were written for earlier releases grant what they did before.
func (b *aclSnapshot) grantsBackup(roles []string) bool {
	return slices.Contains(roles, acl.RoleBackup) && b.role(acl.RoleBackup) == nil
}

// checkRoleName rejects a new user-defined role named backup while an identity has the built-in one.
func (b *aclSnapshot) checkRoleName(q *quirev1.AccessRequest) error {
	if !q.Role || q.Name != acl.RoleBackup {
		return nil
	}
	for _, e := range b.entries.all() {
		if e.principal != nil && e.principal.Backup {
			return status.New(status.InvalidArgument, "role name backup is taken by the built-in role, which is assigned to %s: choose another name", e.principal.Name)
		}
	}
	return nil
}
