package archive

import (
	"context"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// Coverage is how much of a cluster's access configuration a backup holds, or a restore brought back.
type Coverage int

const (
	// NoAccess means that tenants, roles, identities, quotas and the certificate authority are all missing. The backup
	// was taken from an embedded broker, or by a release that could not export them.
	NoAccess Coverage = iota
	// AccessWithoutSecrets means that the tokens and the certificate authority are missing.
	AccessWithoutSecrets
	// FullAccess means that nothing is missing. That includes a cluster without identities.
	FullAccess
)

// Coverage returns how much of the access configuration the backup holds. Encrypted secrets count as present.
func (a *Summary) Coverage() Coverage { return a.coverage(a.Access.KeyID() != "") }

func (a *Summary) coverage(withSecrets bool) Coverage {
	if a.Access == nil {
		return NoAccess
	}
	for _, page := range a.Access.Pages {
		if len(page.Public) > 0 && !withSecrets {
			return AccessWithoutSecrets
		}
	}
	return FullAccess
}

// accessEntries returns the access configuration to restore. It includes the token hashes and the certificate
// authority if the backup has them and key is not nil.
func (a *Summary) accessEntries(key *acl.BackupKey) (entries []acl.Entry, coverage Coverage, err error) {
	withSecrets := key != nil && a.Access.KeyID() != ""
	switch {
	case withSecrets:
		entries, err = a.Access.Decrypt(key)
	case a.Access != nil:
		entries, err = a.Access.Public()
	}
	return entries, a.coverage(withSecrets), err
}

// putAccess adds access configuration entries, such as tenants and identities, to a catalog that has none yet.
func putAccess(state *catalog.State, entries []acl.Entry) error {
	for _, e := range entries {
		_, before := state.Access()
		if _, err := state.Apply(catalog.PutAccess{Entry: catalog.Access(e), Before: before, Token: ident.NewIncarnation()}); err != nil {
			return status.New(status.DataCorrupt, "restore the access entry %q: %w", e.Name, err)
		}
	}
	return nil
}

// CheckKey returns an error unless key decrypts the secrets of the named backup, or of the newest if name is empty.
func (d *Repository) CheckKey(ctx context.Context, name string, key *acl.BackupKey) error {
	a, _, err := d.Load(ctx, name)
	if err != nil {
		return err
	}
	if a.Access.KeyID() == "" {
		return status.New(status.InvalidArgument, "backup %s has no encrypted secrets: the cluster had no backup key when it was taken", a.Name)
	}
	_, err = a.Access.Decrypt(key)
	return err
}
