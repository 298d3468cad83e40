package controlplane_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

func open(t *testing.T, fs vfs.FS) (*storage.Store, *controlplane.Control) {
	t.Helper()
	store, err := storage.Open(fs, "d", storage.Config{JournalFileBytes: 64 << 10})
	if err != nil {
		t.Fatal(err)
	}
	c, err := controlplane.Open(store, controlplane.Config{Clock: time.Now, Voters: []ident.StoreID{store.Identity()}})
	if err != nil {
		t.Fatal(err)
	}
	return store, c
}

func create(store *storage.Store, topic string) catalog.CreateTopic {
	return createOn(store.Identity(), topic)
}

func createOn(store ident.StoreID, topic string) catalog.CreateTopic {
	return catalog.CreateTopic{
		ID:       ident.NewIncarnation(),
		Name:     catalog.Name{Tenant: "default", Namespace: "default", Topic: topic},
		Type:     catalog.Log,
		Settings: catalog.DefaultSettings(),
		Created:  1,
		Owner:    catalog.Owner{Store: store, Process: ident.Incarnation{1}},
	}
}

// Acknowledged commands survive any number of restarts, and rejected ones stay without effect.
func TestCommandsSurviveRestarts(t *testing.T) {
	fs := vfs.NewMem()
	for restart := range 4 {
		store, c := open(t, fs)
		var wg sync.WaitGroup
		for i := range 20 {
			wg.Go(func() {
				if _, err := c.Propose(t.Context(), create(store, fmt.Sprintf("t%d-%d", restart, i))); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		_, err := c.Propose(t.Context(), create(store, fmt.Sprintf("t%d-0", restart)))
		if status.CodeOf(err) != status.TopicExists {
			t.Errorf("creating a duplicate topic = %v, want topic_exists", err)
		}
		c.ViewRoot(func(s *catalog.State) {
			if s.Len() != 20*(restart+1) {
				t.Errorf("after restart %d: %d topics", restart, s.Len())
			}
			if err := s.Check(); err != nil {
				t.Error(err)
			}
		})
		c.Close()
		if _, err := c.Propose(t.Context(), create(store, "late")); err == nil {
			t.Error("closed catalog accepted a command")
		}
		if err := store.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// After a store failure, a command's outcome is reported as unknown.
func TestStoreFailureLeavesOutcomeUnknown(t *testing.T) {
	fs := vfs.NewMem()
	store, c := open(t, fs)
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}
	_, err := c.Propose(t.Context(), create(store, "t"))
	var e *status.Error
	if !errors.As(err, &e) {
		t.Fatalf("propose on a closed store: %v", err)
	}
	c.ViewRoot(func(s *catalog.State) {
		if s.Len() != 0 {
			t.Error("command was applied before it was durable")
		}
	})
}
