package controlplane

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

func openStore(t *testing.T, fs vfs.FS) *storage.Store {
	t.Helper()
	store, err := storage.Open(fs, "d", storage.Config{JournalFileBytes: 64 << 10, MinFreeBytes: -1, BallastReserve: -1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	return store
}

// alone returns the configuration for a single-member group.
func alone(store *storage.Store) Config {
	return Config{Clock: time.Now, Voters: []ident.StoreID{store.Identity()}}
}

func command(store *storage.Store, topic string) catalog.CreateTopic {
	return catalog.CreateTopic{
		ID: ident.NewIncarnation(), Name: catalog.Name{Tenant: "default", Namespace: "default", Topic: topic},
		Type: catalog.Log, Settings: catalog.DefaultSettings(), Created: 1,
		Owner: catalog.Owner{Store: store.Identity(), Process: ident.Incarnation{1}},
	}
}

// put appends a record and waits for it.
func put(t *testing.T, l *segmentLog, v []byte) {
	t.Helper()
	done := make(chan error, 1)
	if err := l.append(v, func(err error) { done <- err }); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

// beforeRaft writes a legacy (pre-Raft) log: a snapshot followed by commands.
func beforeRaft(t *testing.T, store *storage.Store, whole bool) {
	t.Helper()
	l, err := createLog(store, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	state := catalog.New()
	for i := range 10 {
		if _, err := state.Apply(command(store, fmt.Sprint("old", i))); err != nil {
			t.Fatal(err)
		}
	}
	for chunk := range state.Snapshot() {
		put(t, l, append([]byte{entrySnapshot}, chunk...))
		if !whole {
			return
		}
	}
	for _, name := range []string{"old0", "then"} { // the first is rejected, both originally and on replay
		b, err := catalog.MarshalCommand(command(store, name))
		if err != nil {
			t.Fatal(err)
		}
		put(t, l, append([]byte{entryCommand}, b...))
	}
}

func topics(c *Control) (n int) {
	c.ViewRoot(func(s *catalog.State) { n = s.Len() })
	return n
}

// A store with a legacy log keeps its topics and is converted to Raft. An incomplete legacy log is skipped.
func TestLegacyStoreKeepsTopics(t *testing.T) {
	fs := vfs.NewMem()
	store := openStore(t, fs)
	beforeRaft(t, store, true)
	beforeRaft(t, store, false)
	for life := range 3 {
		c, err := Open(store, alone(store))
		if err != nil {
			t.Fatal(err)
		}
		if n := topics(c); n != 11+life {
			t.Errorf("run %d: got %d topics", life, n)
		}
		if n := len(logSegments(store)); n != 1 {
			t.Errorf("%d logs", n)
		}
		if _, err := c.Propose(t.Context(), command(store, fmt.Sprint("new", life))); err != nil {
			t.Fatal(err)
		}
		c.Close()
		if err := store.Close(); err != nil {
			t.Fatal(err)
		}
		store = openStore(t, fs)
	}
}

// A log that a repair has sealed is replaced by a new one.
func TestSealedLogIsReplaced(t *testing.T) {
	store := openStore(t, vfs.NewMem())
	for life := range 3 {
		c, err := Open(store, alone(store))
		if err != nil {
			t.Fatal(err)
		}
		if n := topics(c); n != life {
			t.Errorf("run %d: got %d topics", life, n)
		}
		if _, err := c.Propose(t.Context(), command(store, fmt.Sprint("t", life))); err != nil {
			t.Fatal(err)
		}
		c.Close()
		log, _ := store.Segment(logSegments(store)[0].ID)
		if _, err := log.Seal(); err != nil {
			t.Fatal(err)
		}
	}
}

// A log written by a newer version is rejected with a specific error.
func TestNewerLogVersionIsRejected(t *testing.T) {
	store := openStore(t, vfs.NewMem())
	l, err := createLog(store, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	put(t, l, []byte{entryRaft, RecordVersion + 1, 0})
	if _, err := Open(store, alone(store)); status.CodeOf(err) != status.DataNewer {
		t.Errorf("open: %v", err)
	}
}
