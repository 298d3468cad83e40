//go:build ci

package node_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// A catalog that was recovered from an older copy may never have listed a segment, so no command has dropped it.
func TestOnlyRetiredSegmentsAreDeleted(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *testCluster) {
		const unlisted ident.SegmentID = 1000
		m := c.nodes[0]
		create(t, m.Broker, "t", nil)
		produceAll(t, m.Broker, "t", numbers(0, 1))
		store := m.stopAndOpenStore(t)
		retired := store.Segments()[0].ID
		_, err := store.Create(storage.Meta{ID: unlisted, Range: 1000, Epoch: 1})
		if err := errors.Join(err, store.Close()); err != nil {
			t.Fatal(err)
		}

		c.start(0)
		if err := m.Topics.Admin().DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		virtual.Sleep(time.Minute)
		store = m.stopAndOpenStore(t)
		defer store.Close()
		for id, want := range map[ident.SegmentID]bool{retired: false, unlisted: true} {
			if _, kept := store.Segment(id); kept != want {
				t.Errorf("segment %v: kept = %v, want %v", id, kept, want)
			}
		}
	})
}

// A delayed replication message can create a segment after the store has confirmed its deletion.
func TestSegmentCreatedAfterItsDeletionIsRemoved(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *testCluster) {
		m := c.nodes[0]
		create(t, m.Broker, "t", nil)
		topic, err := m.Topics.Lookup("t")
		if err != nil {
			t.Fatal(err)
		}
		r := topic.Info().Ranges[0]
		if err := m.Topics.Admin().DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		virtual.Sleep(time.Second)
		store := m.stopAndOpenStore(t)
		_, err = store.Create(storage.Meta{ID: r.Open.ID, Range: r.ID, Epoch: r.Epoch})
		if err := errors.Join(err, store.Close()); err != nil {
			t.Fatal(err)
		}

		c.start(0)
		virtual.Sleep(15 * time.Second)
		store = m.stopAndOpenStore(t)
		defer store.Close()
		if _, kept := store.Segment(r.Open.ID); kept {
			t.Error("the segment of the deleted topic is still there")
		}
	})
}

func (m *member) stopAndOpenStore(t *testing.T) *storage.Store {
	closeErr := m.Close()
	store, err := storage.Open(m.fs, "d", storage.Config{BallastReserve: -1, MinFreeBytes: -1})
	if err := errors.Join(closeErr, err); err != nil {
		t.Fatal(err)
	}
	return store
}
