package deleter

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/storage"
)

type noReplicas struct{}

func (noReplicas) Forget(ident.SegmentID)       {}
func (noReplicas) Drop(ident.RangeID)           {}
func (noReplicas) KnownRanges() []ident.RangeID { return nil }
func (noReplicas) CompactPromises() error       { return nil }

func TestOnlySegmentsThatCatalogDroppedAreDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		store, err := storage.Open(vfs.NewMem(), "d", storage.Config{JournalFileBytes: 256 << 10, BallastReserve: -1, MinFreeBytes: -1})
		must(nil, err)
		defer func() { must(nil, store.Close()) }()
		log, self := slog.New(slog.DiscardHandler), []ident.StoreID{store.Identity()}
		plane, err := controlplane.Open(store, controlplane.Config{Clock: time.Now, Log: log, Changed: func(controlplane.Change) {}, Voters: self})
		must(nil, err)
		defer plane.Close()

		retired := make(chan struct{})
		d := New(Config{Store: store, Catalog: plane, Replicas: noReplicas{}, Log: log, Retired: retired})
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { d.Run(ctx) })
		defer running.Wait()
		defer stop()
		expect := func(what string, id ident.SegmentID, after time.Duration, want bool) {
			t.Helper()
			<-time.After(after)
			synctest.Wait()
			if _, got := store.Segment(id); got != want {
				t.Fatalf("%s: exists = %v, want %v", what, got, want)
			}
		}

		name, err := catalog.ParseName("t")
		must(nil, err)
		settings, err := catalog.ParseSettings(nil)
		must(nil, err)
		res, err := plane.Propose(ctx, catalog.CreateTopic{
			ID: ident.NewIncarnation(), Name: name, Type: catalog.Log, Settings: settings, Created: 1,
			Owner: catalog.Owner{Store: self[0], Process: ident.NewIncarnation()}, Replicas: self,
		})
		must(nil, err)
		cr := res.Topic.Ranges[0]
		segment := storage.Meta{ID: cr.Open.ID, Range: cr.ID, Epoch: cr.Open.Epoch}
		must(store.Create(segment))
		expect("an assigned segment", segment.ID, sweepInterval+time.Second, true)

		must(plane.Propose(ctx, catalog.DeleteTopic{Topic: res.Topic.ID, Deleted: 2}))
		retired <- struct{}{}
		expect("a retired segment", segment.ID, time.Second, false)

		must(store.Create(segment))
		expect("a segment that a delayed message created again", segment.ID, sweepInterval, false)

		segment.ID += 1000
		must(store.Create(segment))
		expect("a segment that is newer than the catalog", segment.ID, 2*sweepInterval, true)
	})
}
