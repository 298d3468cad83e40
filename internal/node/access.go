package node

import (
	"context"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/control"
	"github.com/quirelog/quire/internal/ident"
)

// AccessEntries are those of who may do what, with the token of their last change, and a channel that is closed when
// there may be another.
func (b *Broker) AccessEntries() (entries []*catalog.Access, token ident.Incarnation, changed <-chan struct{}) {
	changed = b.access.Watch()
	b.control.ViewRoot(func(s *catalog.State) { entries, token = s.Access() })
	return entries, token, changed
}

// PutAccess changes an entry of who may do what. It is a catalog.ErrConflict if before is not the token of the last
// change.
func (b *Broker) PutAccess(ctx context.Context, entry catalog.Access, before ident.Incarnation) error {
	if err := b.Needs(2, "who may do what"); err != nil {
		return err
	}
	_, err := b.Propose(ctx, catalog.PutAccess{Entry: entry, Before: before, Token: ident.NewIncarnation()})
	return err
}

// catalogChanged is told of each command that changed the catalog.
func (b *Broker) catalogChanged(x control.Change) {
	b.Changed(x)
	if x.Nodes || x.All {
		b.access.Tell()
	}
}
