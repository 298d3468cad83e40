package authz

import (
	"context"
	"errors"
	"strings"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// entryWriter stores a series of changes to tenants, roles and identities. Guard.updateEntry recomputes all identities
// after each change of a tenant or role, which would make a large access file take quadratic time. An entryWriter updates one
// private draft instead.
type entryWriter struct {
	catalog Catalog
	draft   *aclSnapshot
}

func newEntryWriter(g *Guard) *entryWriter {
	return &entryWriter{catalog: g.catalog, draft: &aclSnapshot{}}
}

// update is like Guard.updateEntry, but does not wait until the Guard uses the change.
func (w *entryWriter) update(ctx context.Context, f func(*aclSnapshot) (catalog.Access, error)) error {
	for {
		entries, token, _ := w.catalog.AccessEntries()
		if err := w.follow(entries); err != nil {
			return err
		}
		entry, err := f(w.draft)
		if err != nil || entry.Name == "" {
			return err
		}
		if err = w.catalog.PutAccess(ctx, entry, token); !errors.Is(err, catalog.ErrConflict) {
			return err
		}
	}
}

// follow applies the differences between the entries seen before and the given ones to the draft.
func (w *entryWriter) follow(entries catalog.AccessList) error {
	for name, stored := range entries.ChangesSince(w.draft.source) {
		if stored == nil {
			w.draft.entries.set(name, nil)
		} else if err := w.draft.putDraft(stored); err != nil {
			return status.New(status.DataNewer, "decode access entry %s: %w", name, err)
		}
	}
	w.draft.source = entries
	return nil
}

// putDraft adds a tenant, a role or an identity to a private snapshot, and ignores other entries. It computes the
// effective permissions of that entry only, because validating a change never needs those of another.
func (b *aclSnapshot) putDraft(stored *catalog.Access) error {
	if stored.Name == authorityEntry || stored.Name == acl.BackupKeyEntry {
		return nil
	}
	identity, err := acl.Decode(stored.Value)
	if err != nil {
		return err
	}
	e := &entry{source: stored, identity: identity}
	if name, ok := strings.CutPrefix(stored.Name, identityPrefix); ok {
		e.principal = identity.Principal(name, b.role)
	}
	b.entries.set(stored.Name, e)
	return nil
}
