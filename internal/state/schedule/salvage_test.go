package schedule

import (
	"errors"
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/base/varint"
)

// isMissing treats the pages that a disk lacks as lost, and its injected failures as transient.
func isMissing(err error) bool { return !errors.Is(err, errInjected) }

// salvageAll salvages until m no longer needs the page, and returns the number of lost entries.
func salvageAll(t *testing.T, d *disk, m Manifest, id PageID) (_ Manifest, lost uint64) {
	t.Helper()
	for n := uint64(1); m.Needs(id); n++ {
		s, err := m.Salvage(d, id, isMissing)
		if err == nil && len(s.Entries) > 0 {
			err = s.Write(d, NewRunID(1, 0, n<<16))
		}
		if err != nil || len(s.Entries) > maxSalvageEntries {
			t.Fatalf("salvaged %d entries at once: %v", len(s.Entries), err)
		}
		if m, err = DecodeManifest(&varint.Scanner{Rest: m.Apply(s.Edit).Append(nil)}); err != nil {
			t.Fatal(err)
		}
		lost += s.Lost
	}
	return m, lost
}

func TestSalvageRecoversOrCountsEveryEntry(t *testing.T) {
	const taken, removed, pages = 10, 1500, 40
	rows := byDue.maxRows()
	type span struct {
		table    table
		from, to uint32
	}
	for name, c := range map[string]struct {
		missing []span
		// bare is the number of entries that come back without their payloads.
		bare, lost int
	}{
		"page at the cursor": {missing: []span{{byDue, 0, 1}}, bare: rows - taken},
		"page in the middle": {missing: []span{{byDue, 1, 2}}, bare: rows - 1},
		"last page":          {missing: []span{{byDue, pages - 1, pages}}, bare: rows},
		"all payloads":       {missing: []span{{byDue, 0, pages}}, bare: pages*rows - taken - 1},
		"index by place":     {missing: []span{{byPlace, 3, 4}}},
		"key filter":         {missing: []span{{filters, 0, 1}}},
		"pages and index":    {missing: []span{{byDue, 1, 3}, {byPlace, 0, 1}}, bare: rows, lost: rows - 1},
		"everything":         {missing: []span{{byDue, 0, pages}, {byPlace, 0, pages}}, lost: pages*rows - taken - 1},
	} {
		t.Run(name, func(t *testing.T) {
			d, entries := newDisk(), sequence(1, pages*rows)
			run := write(t, d, entries)
			run.Remove(&entries[removed])
			m := Manifest{}.With(run)
			_, edit := m.Take(d, taken, taken)
			for _, s := range c.missing {
				for number := s.from; number < s.to; number++ {
					delete(d.pages, run.pageID(s.table, number))
				}
			}
			m, lost := salvageAll(t, d, m.Apply(edit), run.pageID(c.missing[0].table, c.missing[0].from))

			left, bare := slices.Delete(entries, removed, removed+1)[taken:], 0
			if h := m.Holds(d, []uint64{left[len(left)-1].Key}, 1)[0]; m.Runs() > 0 && (h.Count != 1 || h.Err != nil) {
				t.Errorf("the last entry does not hold its key: %+v", h)
			}
			var got []Item
			err := m.List(d, Position{}, func(item Item) bool { got = append(got, item); return true })
			for _, item := range got {
				i, found := slices.BinarySearchFunc(left, item.Position, func(e Entry, at Position) int { return e.Compare(at) })
				if !found || left[i].Place != item.Place || left[i].Key != item.Key || !item.HoldsKey {
					t.Fatalf("unexpected entry %+v", item)
				}
				if item.Size == 0 {
					bare++
				}
			}
			if err != nil || len(got) != len(left)-c.lost || lost != uint64(c.lost) || bare != c.bare || m.Counts().Total() != uint64(len(got)) {
				t.Errorf("of %d entries, %d are left, %d of them without payloads, and %d are lost: %v", len(left), len(got), bare, lost, err)
			}
		})
	}
}

func TestSalvageGivesNothingUpForTransientFailure(t *testing.T) {
	d := newDisk()
	run := write(t, d, sequence(1, 10))
	delete(d.pages, run.pageID(byDue, 0))
	d.broken[run.pageID(byPlace, 0)] = true
	if s, err := (Manifest{}).With(run).Salvage(d, run.pageID(byDue, 0), isMissing); !errors.Is(err, errInjected) {
		t.Errorf("lost %d entries: %v", s.Lost, err)
	}
}

func TestSalvageKeepsOnlyOwnShare(t *testing.T) {
	d, entries, share := newDisk(), sequence(1, 3000), Share{First: 128, Width: 128}
	run := write(t, d, entries)
	delete(d.pages, run.pageID(byDue, 2))
	m, lost := salvageAll(t, d, Manifest{}.With(run).Narrow(share), run.pageID(byDue, 2))
	own := slices.DeleteFunc(entries, func(e Entry) bool { return !share.contains(e.Key) })
	if m.Counts().Total() != uint64(len(own)) || lost != 0 {
		t.Errorf("of %d entries, %d are left and %d are lost", len(own), m.Counts().Total(), lost)
	}
}
