package replica

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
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

func (*tickCounter) OnAppendResult(quorum.Result) {}

// leadRange returns the leader of a range whose open segment has the ID 2 and starts at offset 5.
func leadRange(t *testing.T, send func(*quorum.Message), followers ...ident.StoreID) (*Driver, *tickCounter) {
	store, err := storage.Open(vfs.NewMem(), "d", storage.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	self := catalog.Owner{Store: store.Identity(), Process: ident.Incarnation{1}}
	open := &catalog.OpenSegment{ID: 2, Epoch: 1, Base: 5, Replicas: append([]ident.StoreID{self.Store}, followers...)}
	view := quorum.View{Range: &catalog.Range{ID: 1, Epoch: 1, Owner: self, Open: open}}
	host, err := Open(Config{
		Store: store, Self: self, Clock: time.Now, Catalog: fixedCatalog{view: view}, Send: send,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(host.Close)
	r, ticks := host.Range(1), new(tickCounter)
	r.Lock()
	r.SetPrimary(ticks)
	err = r.AcquireLeadership(view)
	r.FlushAndUnlock()
	if err != nil {
		t.Fatal(err)
	}
	return r, ticks
}

func TestRangeWaitingForDeadFollowerIsTickedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var retries atomic.Int64
		_, ticks := leadRange(t, func(*quorum.Message) { retries.Add(1) }, ident.StoreID{2})
		time.Sleep(time.Minute)
		ticks.n.Store(0)
		retries.Store(0)
		time.Sleep(time.Minute)
		if n, sent := ticks.n.Load(), retries.Load(); n > 31 || sent < 15 {
			t.Errorf("got %d ticks and %d retries in a minute, want about 30 of each", n, sent)
		}
	})
}

func TestSoleReplicaIsNotTickedAfterCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, ticks := leadRange(t, func(*quorum.Message) {})
		b := batch.NewBuilder(batch.Options{})
		err := b.Add(&batch.Record{Value: []byte("v"), Time: 1})
		r.Lock()
		err = errors.Join(err, r.Append(1, 1, b.Finish()))
		r.FlushAndUnlock()
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		ticks.n.Store(0)
		time.Sleep(time.Second)
		r.Lock()
		defer r.Unlock()
		if end, _ := r.Readable(2); end != 6 || ticks.n.Load() > 0 || r.ticks != nil {
			t.Errorf("readable up to %d after %d ticks, in a tick set: %v; want 6 and no ticks", end, ticks.n.Load(), r.ticks != nil)
		}
	})
}
