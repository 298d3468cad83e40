// Package access stores the entries that every node must be able to read without a quorum: identities, roles and tenants,
// which package authz interprets, and the broker's own entries for the last backup, a drill and the retired cluster secrets.
//
// The entries are part of the root vnode's catalog. They share one change token, so every write is a compare-and-set on all
// of them.
package access

import (
	"context"

	"github.com/quirelog/quire/internal/auth/rotation"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
)

// Config holds the dependencies of a Catalog.
type Config struct {
	Control *controlplane.Control
	Topics  *topics.Manager
	Clock   *membership.Clock
	// Changed must be notified whenever the entries may have changed.
	Changed *tasks.Notifier
}

// Catalog reads and writes the access entries. It is safe for concurrent use.
type Catalog struct{ cfg Config }

// New returns a Catalog.
func New(cfg Config) *Catalog { return &Catalog{cfg} }

// AccessEntries returns the access control entries, a token that identifies their last change, and a channel
// that is closed when they may have changed again.
func (c *Catalog) AccessEntries() (entries catalog.AccessList, token ident.Incarnation, changed <-chan struct{}) {
	changed = c.cfg.Changed.Watch()
	c.cfg.Control.ViewRoot(func(s *catalog.State) { entries, token = s.Access() })
	// The broker's own entries are neither identities nor backed up.
	return entries.Without(lastBackupEntry).Without(catalog.DrillEntry).Without(rotation.RetiredEntry), token, changed
}

// PutAccess changes an access control entry with a compare-and-set. The caller passes the change token from
// AccessEntries, and gets catalog.ErrConflict if any entry has changed since.
//
// A read-only cluster accepts only revocations. They cannot wait, because it still serves reads, perhaps for good.
func (c *Catalog) PutAccess(ctx context.Context, entry catalog.Access, before ident.Incarnation) error {
	if entries, token, _ := c.AccessEntries(); c.cfg.Control.ReadOnly() && entry.Name != lastBackupEntry && !isRevocation(entries, entry) {
		if token != before {
			return catalog.ErrConflict
		}
		return catalog.ErrReadOnly
	}
	_, err := c.cfg.Topics.Propose(ctx, catalog.PutAccess{Entry: entry, Before: before, Token: ident.NewIncarnation()})
	return err
}

// SyncCatalog blocks until the local catalog includes all changes committed before the call.
func (c *Catalog) SyncCatalog(ctx context.Context) error { return c.cfg.Control.Barrier(ctx) }
