package schedule

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/testing/testscale"
)

var errInjected = errors.New("injected failure")

// disk is a Source and Sink in memory.
type disk struct {
	pages map[PageID][]byte
	cache map[PageID]*Page
	// writesLeft, if positive, makes the write fail that counts it down to 0.
	writesLeft int
	broken     map[PageID]bool
	reads      int
}

func newDisk() *disk {
	return &disk{pages: map[PageID][]byte{}, cache: map[PageID]*Page{}, broken: map[PageID]bool{}}
}

func (d *disk) WritePage(id PageID, b []byte) error {
	if d.writesLeft--; d.writesLeft == 0 {
		return errInjected
	}
	d.pages[id] = b
	return nil
}

func (d *disk) Page(id PageID) (p *Page, err error) {
	d.reads++
	switch {
	case d.broken[id]:
		return nil, errInjected
	case d.pages[id] == nil:
		return nil, fmt.Errorf("page %v does not exist", id)
	case d.cache[id] == nil:
		d.cache[id], err = DecodePage(id, d.pages[id])
	}
	return d.cache[id], err
}

// model runs a schedule beside a map of the entries that it should have.
type model struct {
	t    *testing.T
	rng  *rand.Rand
	disk *disk
	now  ident.Timestamp
	seq  uint64

	m    Manifest
	want map[keyindex.Place]Entry
	// stored and wantStored are what a crash returns to.
	stored     []byte
	wantStored map[keyindex.Place]Entry

	floor   ident.Offset
	store   int
	merge   *Merge
	mergeID RunID
	merged  int
}

const modelKeys = 300

func modelKey(n int) uint64 { return uint64(n) * 0x9e3779b97f4a7c15 }

func (x *model) check(err error) {
	x.t.Helper()
	if err != nil {
		x.t.Fatal(err)
	}
}

func (x *model) sorted(keep func(Entry) bool) []Entry {
	all := slices.DeleteFunc(slices.Collect(maps.Values(x.want)), func(e Entry) bool { return !keep(e) })
	slices.SortFunc(all, func(a, b Entry) int { return a.Compare(b.Position) })
	return all
}

func (x *model) compare(got Item, want Entry) {
	x.t.Helper()
	payload, err := ReadTaken(x.disk, got.Ref, got.Place)
	if got.Size > 0 {
		x.check(err)
	}
	if got.Position != want.Position || got.Place != want.Place || got.Key != want.Key || got.Attempts != want.Attempts || got.Marks != want.Marks ||
		got.Kind != want.Kind || got.HoldsKey != want.HoldsKey || got.Redriven != want.Redriven || !bytes.Equal(payload, want.Payload) {
		got.Payload, want.Payload = nil, nil
		x.t.Fatalf("got %+v, want %+v", got, want)
	}
}

func (x *model) newID() RunID { return NewRunID(0, x.store, x.rng.Uint64()) }

func (x *model) flush() {
	entries := make([]Entry, 1+x.rng.IntN([]int{3, 3, 3, 3, 40, 40, 40, 1500}[x.rng.IntN(8)]))
	for i := range entries {
		x.seq++
		size := x.rng.IntN(20)
		if x.rng.IntN(3000) == 0 {
			size = pageBytes - 1 + x.rng.IntN(2)*x.rng.IntN(chunkBytes) + x.rng.IntN(3)
		}
		entries[i] = Entry{
			Position: Position{x.now + ident.Timestamp(x.rng.IntN(400)-5), x.seq},
			Place:    keyindex.Place{Range: ident.RangeID(1 + x.rng.IntN(3)), Offset: ident.Offset(x.seq)},
			Key:      modelKey(x.rng.IntN(modelKeys)), Attempts: x.rng.Uint32N(5), Marks: x.rng.Uint32N(2) << 20, Kind: Kind(x.rng.IntN(3)),
			HoldsKey: x.rng.IntN(2) == 0, Redriven: x.rng.IntN(20) == 0, Payload: bytes.Repeat([]byte{byte(x.seq)}, size),
		}
	}
	x.disk.writesLeft = x.rng.IntN(30)
	run, err := Write(x.disk, x.newID(), entries)
	if x.disk.writesLeft = 0; errors.Is(err, errInjected) {
		return
	}
	x.check(err)
	for _, e := range entries {
		if x.rng.IntN(50) == 0 {
			run.Remove(&e)
		} else {
			x.want[e.Place] = e
		}
	}
	x.m = x.m.With(run)
}

func (x *model) take() {
	limit := x.rng.IntN(300)
	items, edit := x.m.Take(x.disk, x.now, limit)
	want := x.sorted(func(e Entry) bool { return e.Due <= x.now })
	if want = want[:min(limit, len(want))]; len(items) != len(want) {
		x.t.Fatalf("took %d entries, want %d", len(items), len(want))
	}
	for i := range items {
		x.compare(items[i], want[i])
		delete(x.want, items[i].Place)
	}
	if x.rng.IntN(4) == 0 {
		x.flush()
	}
	x.m = x.m.Apply(edit)
}

func (x *model) remove() {
	p := keyindex.Place{Range: ident.RangeID(1 + x.rng.IntN(3)), Offset: ident.Offset(x.rng.Uint64N(x.seq + 1))}
	if all := x.sorted(func(Entry) bool { return true }); len(all) > 0 && x.rng.IntN(3) > 0 {
		p = all[x.rng.IntN(1+x.rng.IntN(len(all)))*x.rng.IntN(2)].Place
	}
	item, found, err := x.m.Find(x.disk, p)
	x.check(err)
	want, exists := x.want[p]
	if found != exists {
		x.t.Fatalf("found %v: %v, want %v", p, found, exists)
	}
	if found {
		x.compare(item, want)
		edit, err := x.m.Remove(item)
		x.check(err)
		x.m = x.m.Apply(edit)
		delete(x.want, p)
	}
}

// stepMerge starts a merge, or finishes the one that an earlier step has started.
func (x *model) stepMerge() {
	if x.merge == nil {
		floor := x.floor
		x.merge, x.mergeID = x.m.PlanMerge(MergeConditions{
			Quick: x.rng.IntN(3) > 0, Store: x.store, Skip: func(RunID) bool { return false },
			Trimmed: func(p keyindex.Place) bool { return p.Offset < floor },
		}), x.newID()
		if x.merge != nil {
			x.check(x.merge.Write(x.disk, x.disk, x.mergeID))
		}
		return
	}
	edit, trimmed, err := x.merge.Finish(x.disk, x.m)
	x.check(err)
	x.m, x.merge, x.merged = x.m.Apply(edit), nil, x.merged+1
	have := map[keyindex.Place]bool{}
	x.check(x.m.List(x.disk, Position{}, func(i Item) bool { have[i.Place] = true; return true }))
	before := len(x.want)
	maps.DeleteFunc(x.want, func(p keyindex.Place, e Entry) bool { return !have[p] && p.Offset < x.floor && !e.Redriven })
	if gone := before - len(x.want); uint64(gone) != trimmed {
		x.t.Fatalf("the merge reports %d trimmed entries, and has removed %d", trimmed, gone)
	}
}

// save stores the manifest, and then deletes every page that nothing needs.
func (x *model) save() {
	x.stored, x.wantStored = x.m.Append(nil), maps.Clone(x.want)
	if x.rng.IntN(4) == 0 {
		return // as after a crash before the deletions
	}
	maps.DeleteFunc(x.disk.pages, func(id PageID, _ []byte) bool {
		return !x.m.Needs(id) && (x.merge == nil || id.Run != x.mergeID && !slices.Contains(x.merge.Sources(), id.Run))
	})
}

func (x *model) crash() {
	m, err := DecodeManifest(&varint.Scanner{Rest: x.stored})
	x.check(err)
	x.m, x.want, x.merge = m, maps.Clone(x.wantStored), nil
}

func (x *model) checkCounts() {
	var all, due Counts
	for _, e := range x.want {
		if all[e.Kind]++; e.Due <= x.now {
			due[e.Kind]++
		}
	}
	counted, err := x.m.CountDue(x.disk, x.now)
	x.check(err)
	estimate, exact := x.m.EstimateDue(x.now)
	if x.m.Counts() != all || counted != due || exact && estimate != due {
		x.t.Fatalf("counts %v, due %v, estimate %v; want %v and %v", x.m.Counts(), counted, estimate, all, due)
	}
}

func (x *model) checkReads() {
	from := Position{Due: x.now + ident.Timestamp(x.rng.IntN(200))}
	want := x.sorted(func(e Entry) bool { return !e.before(from) })
	want = want[:min(len(want), 200)]
	x.check(x.m.List(x.disk, from, func(i Item) bool {
		x.compare(i, want[0])
		want = want[1:]
		return len(want) > 0
	}))
	if len(want) > 0 {
		x.t.Fatalf("%d entries were not listed", len(want))
	}
	keys := []uint64{x.rng.Uint64(), modelKey(x.rng.IntN(modelKeys)), modelKey(x.rng.IntN(modelKeys))}
	slices.Sort(keys)
	for i, h := range x.m.Holds(x.disk, keys, 1<<20) {
		want := x.sorted(func(e Entry) bool { return e.HoldsKey && e.Key == keys[i] })
		slices.SortFunc(want, func(a, b Entry) int { return cmp.Compare(a.Seq, b.Seq) })
		if h.Err != nil || h.Count != len(want) || h.Count > 0 && h.First != want[0].Position {
			x.t.Fatalf("key %x has the hold %+v, want %d entries", keys[i], h, len(want))
		}
		holders, err := x.m.Holders(x.disk, keys[i], 3)
		x.check(err)
		for j := range min(3, len(want)) {
			x.compare(holders[j], want[j])
		}
	}
}

func TestScheduleMatchesModelAcrossMergesAndCrashes(t *testing.T) {
	merged := 0
	for seed := range testscale.Pick[uint64](3, 100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			x := &model{t: t, rng: rand.New(rand.NewPCG(seed, 0)), disk: newDisk(), now: 1000, want: map[keyindex.Place]Entry{}}
			x.save()
			steps := []func(){
				x.flush, x.flush, x.flush, x.take, x.take, x.remove, x.remove, x.stepMerge, x.stepMerge, x.stepMerge, x.save, x.save, x.checkReads,
				func() { x.now += ident.Timestamp(x.rng.IntN(30)) },
				func() {
					[]func(){x.crash, x.crash, func() { x.floor = ident.Offset(x.seq / 2) }, func() { x.store++ }}[x.rng.IntN(4)]()
				},
			}
			for range 350 {
				steps[x.rng.IntN(len(steps))]()
				x.checkCounts()
			}
			for x.now += 1000; len(x.want) > 0; {
				x.take()
				x.now += 1000
			}
			if x.m.Runs() > 0 {
				t.Errorf("an empty schedule has %d runs", x.m.Runs())
			}
			merged += x.merged
		})
	}
	if merged == 0 {
		t.Error("no merge was tested")
	}
}
