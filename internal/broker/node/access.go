package node

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/auth/rotation"
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
)

// AccessEntries returns the access control entries, a token that identifies their last change, and a channel
// that is closed when they may have changed again.
func (b *Broker) AccessEntries() (entries []*catalog.Access, token ident.Incarnation, changed <-chan struct{}) {
	changed = b.accessChanged.Watch()
	b.control.ViewRoot(func(s *catalog.State) { entries, token = s.Access() })
	if slices.ContainsFunc(entries, isNodeEntry) {
		entries = slices.DeleteFunc(slices.Clone(entries), isNodeEntry)
	}
	return entries, token, changed
}

// isNodeEntry reports whether an entry belongs to this package. Such an entry is neither an identity nor backed up.
func isNodeEntry(e *catalog.Access) bool { return isLastBackup(e) || e.Name == rotation.RetiredEntry }

// PutAccess changes an access control entry with a compare-and-set. The caller passes the change token from
// AccessEntries, and gets catalog.ErrConflict if any entry has changed since.
func (b *Broker) PutAccess(ctx context.Context, entry catalog.Access, before ident.Incarnation) error {
	if err := b.Topics.RequireFeature(feature.AccessControl, "access control"); err != nil {
		return err
	}
	_, err := b.Topics.Propose(ctx, catalog.PutAccess{Entry: entry, Before: before, Token: ident.NewIncarnation()})
	return err
}

// catalogChanged is the control plane's callback for each command that changes the catalog.
func (b *Broker) catalogChanged(x controlplane.Change) {
	b.Topics.OnCatalogChange(x)
	if x.Nodes || x.All {
		b.accessChanged.Notify()
	}
}
