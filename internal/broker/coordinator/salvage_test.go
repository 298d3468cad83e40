package coordinator_test

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// untilSalvaged exceeds the time for which a queue waits for a lost page.
const untilSalvaged = 6 * time.Minute

// The tables of a run, as the keys of its pages number them.
const (
	pagesByDue = iota
	pagesByPlace
	pagesByKey
)

// deletePages deletes all pages of the given tables from the first side store.
func (d *session) deletePages(tables ...byte) {
	d.t.Helper()
	store, err := d.StateStore(d.t.Context(), statestore.SideStore(0))
	for _, key := range d.pageKeys(0) {
		for _, table := range tables {
			if err == nil && key[len(key)-6] == table {
				err = store.Delete(d.t.Context(), key)
			}
		}
	}
	if err != nil {
		d.t.Fatal(err)
	}
}

func TestOpenJobOfLostPageIsReadFromLog(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, fs vfs.FS) {
		d.produce("t", "a", "b")
		d.failAll(2, time.Minute)
		d.readAll()
		virtual.Sleep(time.Minute)
		d.settle(ack, d.await(1)...) // stores b as an open record
		d.deletePages(pagesByDue)
		d.close()

		d = openWith(t, fs, 0, coordinator.Config{})
		d.readAll()
		virtual.Sleep(untilSalvaged)
		d.want(d.await(10), "b/2")
	})
}

func TestLostKeyIndexIsRebuilt(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
		d.set("order", "key")
		d.produce("t", "a1")
		d.failAll(1, time.Hour)
		d.readAll()
		d.deletePages(pagesByKey)
		d.produce("t", "a2")
		if d.readAll(); d.describe().Holds.GetUnreadable() != 1 {
			t.Fatalf("before the salvage: %v", d.describe())
		}
		virtual.Sleep(untilSalvaged)
		if d.readAll(); d.describe().Holds.GetUnreadable() != 0 || d.describe().Depth != 2 {
			t.Errorf("after the salvage: %v", d.describe())
		}
	})
}
