package topics

import (
	"log/slog"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/metrics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/replication/replica"
	"github.com/quirelog/quire/internal/storage"
)

// newManager returns the Manager of a single-node broker on an in-memory disk.
func newManager(t *testing.T) *Manager {
	t.Helper()
	store, err := storage.Open(vfs.NewMem(), "d", storage.Config{JournalFileBytes: 256 << 10, BallastReserve: -1, MinFreeBytes: -1})
	if err != nil {
		t.Fatal(err)
	}
	log, owner := slog.New(slog.DiscardHandler), catalog.Owner{Store: store.Identity(), Process: ident.NewIncarnation()}
	var running tasks.Group
	b := New(Config{
		Context: t.Context(), Go: running.Go,
		Owner: owner, Store: store, Members: membership.NewMembers(owner.Store, true, nil), Clock: membership.NewClock(time.Now, log, true), Log: log,
		Metrics: metrics.New(prometheus.NewRegistry(), log), MaxTopics: 10, WaitingBytes: 1 << 20, SnapshotBytes: 1 << 20,
		Deduplication: membudget.NewPool(1<<20, func() {}),
		KeyIndexBytes: 1 << 20, CompactRate: 1 << 20, MaintenanceInterval: time.Hour, // tests call maintain themselves
	})
	plane, err := controlplane.Open(store, controlplane.Config{Clock: time.Now, Log: log, Changed: b.OnCatalogChange, Voters: []ident.StoreID{owner.Store}})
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
		b.Stop(running.Stop)
		replicas.Close()
		plane.Close()
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
	return b
}
