package node_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/storage"
)

// A catalog that was recovered from an older copy may never have listed a segment, so no command has dropped it.
func TestOnlyRetiredSegmentsAreDeleted(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *testCluster) {
		const unlisted ident.SegmentID = 1000
		m := c.nodes[0]
		stopAndOpenStore := func() *storage.Store {
			closeErr := m.Close()
			store, err := storage.Open(m.fs, "d", storage.Config{BallastReserve: -1, MinFreeBytes: -1})
			if err := errors.Join(closeErr, err); err != nil {
				t.Fatal(err)
			}
			return store
		}
		create(t, m.Broker, "t", nil)
		produceAll(t, m.Broker, "t", numbers(0, 1))
		store := stopAndOpenStore()
		retired := store.Segments()[0].ID
		_, err := store.Create(storage.Meta{ID: unlisted, Range: 1000, Epoch: 1})
		if err := errors.Join(err, store.Close()); err != nil {
			t.Fatal(err)
		}

		c.start(0)
		if err := m.Topics.DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		tasks.Pause(t.Context(), time.Minute)
		store = stopAndOpenStore()
		defer store.Close()
		for id, want := range map[ident.SegmentID]bool{retired: false, unlisted: true} {
			if _, kept := store.Segment(id); kept != want {
				t.Errorf("segment %v: kept = %v, want %v", id, kept, want)
			}
		}
	})
}
