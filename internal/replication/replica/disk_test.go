package replica

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/storage"
)

// laggingCatalog is a local catalog that has not learned of any range yet.
type laggingCatalog struct{ Catalog }

func (laggingCatalog) View(ident.RangeID) (quorum.View, storage.Durability, bool) {
	return quorum.View{}, storage.Durability{}, false
}

func (laggingCatalog) Look(context.Context, ident.RangeID) (quorum.View, bool) {
	return quorum.View{}, false
}

// After a crash, the local catalog can be behind the store. A candidate with such a catalog tries to fence a segment
// that the store has already sealed. That must not stop the range, or it would have no leader until the next restart.
func TestFenceOfSegmentUnknownToCatalogIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rangeID, sealed, open = 1, 5, 6
		store, err := storage.Open(vfs.NewMem(), "d", storage.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = store.Close() }()
		g, err := store.Create(storage.Meta{ID: sealed, Range: rangeID, Epoch: 1})
		if err == nil {
			_, err = g.Seal()
		}
		if err != nil {
			t.Fatal(err)
		}
		self := catalog.Owner{Store: store.Identity(), Process: ident.Incarnation{1}}
		candidate := catalog.Owner{Store: ident.StoreID{2}, Process: ident.Incarnation{2}}
		responses := make(chan quorum.Message, 1)
		host, err := Open(Config{
			Store: store, Self: self, Clock: time.Now, Catalog: laggingCatalog{}, Send: func(m *quorum.Message) { responses <- *m },
		})
		if err != nil {
			t.Fatal(err)
		}
		defer host.Close()
		fence := func(id ident.SegmentID, epoch ident.Epoch, want quorum.Rejection) {
			t.Helper()
			segment := catalog.OpenSegment{ID: id, Epoch: epoch - 1, Replicas: []ident.StoreID{self.Store, candidate.Store}}
			host.Receive(&quorum.Message{
				Kind: quorum.Fence, From: candidate.Store, To: self.Store, Range: rangeID, Epoch: epoch, Owner: candidate,
				Holder: candidate, Segment: quorum.Segment{OpenSegment: segment, Writer: candidate},
			})
			select {
			case m := <-responses:
				if m.Kind != quorum.Fenced || m.Rejection != want {
					t.Fatalf("fence of segment %v: got %v with rejection %v, want %v", id, m.Kind, m.Rejection, want)
				}
			case <-time.After(time.Minute):
				t.Fatalf("fence of segment %v got no response", id)
			}
		}
		fence(sealed, 2, quorum.Closed)
		fence(sealed, 2, quorum.Closed)
		fence(open, 3, quorum.OK)
	})
}
