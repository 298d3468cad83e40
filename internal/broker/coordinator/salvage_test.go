package coordinator_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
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

func TestJobsOfLostPagesAreRecoveredOrMissed(t *testing.T) {
	const n = 1500
	for name, c := range map[string]struct {
		tables    []byte
		retention string
		missed    int
	}{
		"from the log":        {tables: []byte{pagesByDue}, retention: "1h"},
		"after its retention": {tables: []byte{pagesByDue}, retention: "20s", missed: n},
		"without the index":   {tables: []byte{pagesByDue, pagesByPlace}, retention: "1h", missed: n},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fs := vfs.NewMem()
				d := openWith(t, fs, 0, coordinator.Config{})
				if _, err := d.node.Tenants.CreateTopic(t.Context(), "t", catalog.Log, map[string]string{"retention-age": c.retention}); err != nil {
					t.Fatal(err)
				}
				d.set("order", "key")
				d.produceJobs(0, n, n, 0)
				d.failAll(n, time.Minute)
				d.readAll()
				d.deletePages(c.tables...)
				d.close()

				d = openWith(t, fs, 0, coordinator.Config{})
				pass(time.Minute)
				if d.readAll(); d.describe().Holds.GetUnreadable() != n {
					t.Fatalf("before the salvage: %v", d.describe())
				}
				pass(untilSalvaged)
				seen := map[int]bool{}
				d.each(n-c.missed, func(jobs []*quirev1.QueueRecord) {
					for _, job := range jobs {
						seen[jobNumber(job)] = true
					}
					d.settle(ack, jobs...)
				})
				d.readAll()
				if q := d.describe(); len(seen) != n-c.missed || q.Missed != uint64(c.missed) || q.Depth != 0 || q.Holds.GetUnreadable() != 0 {
					t.Errorf("%d distinct jobs were delivered: %v", len(seen), q)
				}
				d.wantNoPages()
			})
		})
	}
}

func TestOpenJobOfLostPageIsReadFromLog(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, fs vfs.FS) {
		d.produce("t", "a", "b")
		d.failAll(2, time.Minute)
		d.readAll()
		pass(time.Minute)
		d.settle(ack, d.await(1)...) // stores b as an open record
		d.deletePages(pagesByDue)
		d.close()

		d = openWith(t, fs, 0, coordinator.Config{})
		d.readAll()
		pass(untilSalvaged)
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
		pass(untilSalvaged)
		if d.readAll(); d.describe().Holds.GetUnreadable() != 0 || d.describe().Depth != 2 {
			t.Errorf("after the salvage: %v", d.describe())
		}
	})
}
