package replica

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/storage"
)

// fixedCatalog has one range, which never changes.
type fixedCatalog struct {
	Catalog
	view quorum.View
}

func (c fixedCatalog) View(ident.RangeID) (quorum.View, storage.Durability, bool) {
	return c.view, storage.Durability{}, true
}

// tickCounter is a Primary that counts how often the range is unlocked, which each tick does once.
type tickCounter struct {
	Primary
	n atomic.Int64
}

func (*tickCounter) OnStateChange(quorum.State, quorum.StepDownReason) {}

func (c *tickCounter) Release() func() {
	c.n.Add(1)
	return nil
}

func TestRangeWaitingForDeadFollowerIsTickedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := storage.Open(vfs.NewMem(), "d", storage.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = store.Close() }()
		self := catalog.Owner{Store: store.Identity(), Process: ident.Incarnation{1}}
		open := &catalog.OpenSegment{ID: 2, Epoch: 1, Base: 5, Replicas: []ident.StoreID{self.Store, {2}}}
		view := quorum.View{Range: &catalog.Range{ID: 1, Epoch: 1, Owner: self, Open: open}}
		var retries atomic.Int64
		host, err := Open(Config{
			Store: store, Self: self, Clock: time.Now, Catalog: fixedCatalog{view: view}, Send: func(*quorum.Message) { retries.Add(1) },
		})
		if err != nil {
			t.Fatal(err)
		}
		defer host.Close()
		r, ticks := host.Range(1), new(tickCounter)
		r.Lock()
		r.SetPrimary(ticks)
		err = r.AcquireLeadership(view)
		r.FlushAndUnlock()
		if err != nil {
			t.Fatal(err)
		}

		time.Sleep(time.Minute)
		ticks.n.Store(0)
		retries.Store(0)
		time.Sleep(time.Minute)
		if n, sent := ticks.n.Load(), retries.Load(); n > 31 || sent < 15 {
			t.Errorf("got %d ticks and %d retries in a minute, want about 30 of each", n, sent)
		}
	})
}
