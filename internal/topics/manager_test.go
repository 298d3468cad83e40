package topics

import (
	"log/slog"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/control"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/membership"
	"github.com/quirelog/quire/internal/metrics"
	"github.com/quirelog/quire/internal/replica"
	"github.com/quirelog/quire/internal/segment"
)

// newManager returns the Manager of a single-node broker on an in-memory disk.
func newManager(t *testing.T) *Manager {
	t.Helper()
	store, err := segment.Open(vfs.NewMem(), "d", segment.Config{JournalFileBytes: 256 << 10, BallastReserve: -1, MinFreeBytes: -1})
	if err != nil {
		t.Fatal(err)
	}
	log, owner := slog.New(slog.DiscardHandler), catalog.Owner{Store: store.Identity(), Process: ident.NewIncarnation()}
	b := New(Config{
		Owner: owner, Store: store, Members: membership.NewMembers(owner.Store, true), Clock: membership.NewClock(time.Now), Log: log,
		Metrics: metrics.New(prometheus.NewRegistry(), log), MaxTopics: 10, WaitingBytes: 1 << 20, SnapshotBytes: 1 << 20,
		KeyIndexBytes: 1 << 20, CompactRate: 1 << 20, MaintenanceInterval: time.Hour, // tests call maintain themselves
	})
	plane, err := control.Open(store, control.Config{Clock: time.Now, Log: log, Changed: b.OnCatalogChange, Voters: []ident.StoreID{owner.Store}})
	if err != nil {
		t.Fatal(err)
	}
	b.SetControlPlane(plane)
	replicas, err := replica.Open(replica.Config{Store: store, Self: owner, Clock: time.Now, Catalog: b.Catalog(), SingleNode: true, Log: log})
	if err != nil {
		t.Fatal(err)
	}
	b.Serve(replicas, nil)
	t.Cleanup(func() {
		b.Stop()
		replicas.Close()
		plane.Close()
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
	return b
}
