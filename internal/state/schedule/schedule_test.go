package schedule

import (
	"bytes"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/state/keyindex"
)

var update = flag.Bool("update", false, "write the golden file anew")

// sequence returns n entries with distinct keys, of which entry i has the offset and the due time first+i.
func sequence(first, n int) []Entry {
	entries := make([]Entry, n)
	for i := range entries {
		at := first + i
		entries[i] = Entry{
			Position: Position{ident.Timestamp(at), uint64(at)}, Place: keyindex.Place{Range: 1, Offset: ident.Offset(at)},
			Key: modelKey(at), Kind: Retrying, HoldsKey: true, Payload: []byte("job"),
		}
	}
	return entries
}

func write(t testing.TB, d *disk, entries []Entry) Run {
	t.Helper()
	run, err := Write(d, NewRunID(0, 0, entries[0].Seq<<16), entries)
	if err != nil {
		t.Fatal(err)
	}
	return run
}

// mergeAll does merges until none is needed. ids numbers their results.
func mergeAll(t *testing.T, d *disk, m Manifest, ids *uint64, c MergeConditions) Manifest {
	t.Helper()
	c.Skip = func(RunID) bool { return false }
	for _, c.Quick = range []bool{true, false} {
		for g := m.PlanMerge(c); g != nil; g = m.PlanMerge(c) {
			*ids++
			if err := g.Write(d, d, NewRunID(1, c.Store, *ids<<16)); err != nil {
				t.Fatal(err)
			}
			edit, _, err := g.Finish(d, m)
			if err != nil {
				t.Fatal(err)
			}
			m = m.Apply(edit)
		}
	}
	return m
}

func TestUnreadablePagePostponesOnlyItsOwnEntries(t *testing.T) {
	d, rows := newDisk(), byDue.maxRows()
	run := write(t, d, sequence(1, 4*rows))
	m, now := Manifest{}.With(run), ident.Timestamp(1<<20)
	d.broken[run.pageID(byDue, 1)] = true
	items, edit := m.Take(d, now, 1<<20)
	m = m.Apply(edit)
	if n, err := m.Unreadable(); len(items) != 3*rows || n != uint64(rows) || !errors.Is(err, errInjected) {
		t.Fatalf("took %d entries, and %d are unreadable: %v", len(items), n, err)
	}
	if !m.Needs(run.pageID(byDue, 1)) || m.Needs(run.pageID(byDue, 2)) || m.WakeAt() != now.Add(RetryInterval) {
		t.Errorf("the schedule must keep only the unreadable page, and try it later; it wakes at %d", m.WakeAt())
	}
	if h := m.Holds(d, []uint64{modelKey(rows + 1)}, 1)[0]; h.Count != 1 {
		t.Errorf("a postponed entry does not hold its key: %+v", h)
	}
	clear(d.broken)
	items, edit = m.Take(d, m.WakeAt(), 1<<20)
	if m = m.Apply(edit); len(items) != rows || items[0].Seq != uint64(rows+1) || m.Runs() != 0 {
		t.Errorf("after the repair, took %d entries and left %d runs", len(items), m.Runs())
	}
}

func TestTakeLimitsPayloadsInMemory(t *testing.T) {
	d, entries := newDisk(), sequence(1, 40)
	for i := range entries {
		entries[i].Payload = make([]byte, pageBytes)
	}
	if items, _ := (Manifest{}).With(write(t, d, entries)).Take(d, 100, 100); len(items) != maxTakeBytes/pageBytes {
		t.Errorf("took %d entries", len(items))
	}
}

func TestMergesKeepFewRuns(t *testing.T) {
	d, m, ids := newDisk(), Manifest{}, uint64(0)
	for i := range 1000 {
		if m = mergeAll(t, d, m.With(write(t, d, sequence(1+i*30, 30))), &ids, MergeConditions{}); m.Runs() > 3*fanIn {
			t.Fatalf("%d runs after %d writes", m.Runs(), i)
		}
	}
	if size := len(m.Append(nil)); m.Counts().Total() != 30_000 || size > 1000 {
		t.Errorf("%d entries, and a manifest of %d bytes", m.Counts().Total(), size)
	}
}

func TestFiltersSpareReadsOfKeyPages(t *testing.T) {
	const n = 40_000
	d := newDisk()
	m := Manifest{}.With(write(t, d, sequence(1, n)))
	for _, present := range []bool{false, true} {
		keys := make([]uint64, n)
		for i := range keys {
			if keys[i] = modelKey(1 + i); !present {
				keys[i] = modelKey(1 + n + i)
			}
		}
		slices.Sort(keys)
		d.reads = 0
		for i, h := range m.Holds(d, keys, 1) {
			if h.Err != nil || (h.Count == 1) != present {
				t.Fatalf("key %x: %+v", keys[i], h)
			}
		}
		if !present && d.reads > n/100 {
			t.Errorf("%d reads for %d keys that hold nothing", d.reads, n)
		}
	}
}

func TestShardsDivideInheritedRuns(t *testing.T) {
	d, ids := newDisk(), uint64(0)
	whole := Manifest{}.With(write(t, d, sequence(1, 3000)))
	seen := map[uint64]int{}
	for _, share := range []Share{{0, 86}, {86, 85}, {171, 85}} {
		m := whole.Narrow(share)
		early, edit := m.Take(d, 1000, 1<<20)
		if m = m.Apply(edit); m.Exact() {
			t.Error("the counts of an inherited run are reported as exact")
		}
		m = mergeAll(t, d, m, &ids, MergeConditions{})
		late, _ := m.Take(d, 3000, 1<<20)
		if !m.Exact() || m.Counts().Total() != uint64(len(late)) {
			t.Errorf("after the rewrite, the count is %d for %d entries", m.Counts().Total(), len(late))
		}
		for _, item := range slices.Concat(early, late) {
			seen[item.Seq]++
		}
	}
	if len(seen) != 3000 || slices.Max(slices.Collect(maps.Values(seen))) != 1 {
		t.Errorf("the shards have delivered %d of 3000 entries, or some twice", len(seen))
	}
}

func TestTrimRemovesEntriesButNotRedrivenOnes(t *testing.T) {
	d, ids, entries := newDisk(), uint64(0), sequence(1, 100)
	entries[0].Redriven = true
	trimmed := func(p keyindex.Place) bool { return p.Offset <= 60 }
	m := mergeAll(t, d, Manifest{}.With(write(t, d, entries)), &ids, MergeConditions{Trimmed: trimmed})
	if items, _ := m.Take(d, 100, 100); len(items) != 41 || items[0].Seq != 1 || items[1].Seq != 61 || m.HasTrimmed(trimmed) {
		t.Errorf("%d entries are left", len(items))
	}
}

// example returns a manifest and its pages, which use every field of the format.
func example(t testing.TB) (Manifest, *disk) {
	d, entries := newDisk(), sequence(1_700_000_000_000_000, 5)
	entries[1].Kind, entries[1].HoldsKey, entries[1].Payload = Delayed, false, nil
	entries[2].Attempts, entries[2].Marks, entries[2].Redriven = 3, 9, true
	entries[3].Kind, entries[3].Place.Range = Blocked, 2
	run := write(t, d, entries)
	run.Remove(&entries[4])
	m := Manifest{}.With(run)
	_, edit := m.Take(d, entries[0].Due, 1)
	return m.Apply(edit).Narrow(Share{0, 255}), d
}

func TestFormatIsStable(t *testing.T) {
	const file = "testdata/version1.hex"
	m, d := example(t)
	var lines []string
	for id, b := range d.pages {
		lines = append(lines, fmt.Sprintf("%x %x\n", id.Append(nil), b))
	}
	slices.Sort(lines)
	got := strings.Join(lines, "") + hex.EncodeToString(m.Append(nil)) + "\n"
	if *update {
		if err := os.WriteFile(file, []byte(got), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(file); err != nil || got != string(want) {
		t.Errorf("wrote\n%s\nwant\n%s\n%v", got, want, err)
	}
}

func TestDamagedOrMisplacedPageIsRejected(t *testing.T) {
	_, d := example(t)
	for id, b := range d.pages {
		for i := range b {
			damaged := bytes.Clone(b)
			damaged[i] ^= 1
			if _, err := DecodePage(id, damaged); !errors.Is(err, ErrCorrupt) {
				t.Fatalf("page %v with a flipped bit in byte %d: %v", id, i, err)
			}
		}
		id.number++
		if _, err := DecodePage(id, b); !errors.Is(err, ErrCorrupt) {
			t.Fatalf("page %v under another key: %v", id, err)
		}
	}
}

// FuzzDecode replaces the manifest and the body of one page. No operation may panic or hang on whatever is accepted.
func FuzzDecode(f *testing.F) {
	m, pages := example(f)
	for id, b := range pages.pages {
		f.Add(m.Append(nil), byte(id.table), b[1:len(b)-checksumSize])
	}
	f.Fuzz(func(t *testing.T, manifest []byte, which byte, body []byte) {
		in := varint.Scanner{Rest: manifest}
		m, err := DecodeManifest(&in)
		if err != nil || m.Runs() == 0 {
			return
		}
		if again := m.Append(nil); !bytes.Equal(again, manifest[:len(manifest)-len(in.Rest)]) {
			t.Fatalf("%x is encoded again as %x", manifest, again)
		}
		d, id := newDisk(), m.runs[0].pageID(table(which)%tables, 0)
		maps.Copy(d.pages, pages.pages)
		d.pages[id] = seal(id, body)
		_, edit := m.Take(d, 1<<62, 100)
		m.Apply(edit)
		_, _, _ = m.Find(d, keyindex.Place{Range: 1, Offset: 1_700_000_000_000_002})
		_, _ = m.Holders(d, modelKey(1_700_000_000_000_002), 10)
		_, _ = m.CountDue(d, 1_700_000_000_000_002)
		if g := (&Merge{sources: m.runs[:1]}); g.Write(d, d, 7) == nil {
			_, _, _ = g.Finish(d, m)
		}
	})
}
