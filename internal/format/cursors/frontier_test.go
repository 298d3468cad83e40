package cursors

import (
	"errors"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
)

// world models a topic with all its records in memory. Its graph exposes only what the catalog would.
type world struct {
	ranges []*worldRange
	next   ident.RangeID
	epoch  ident.Epoch
	// written counts the records of each sixteenth of the keyspace.
	written [16]int
	readers []*reader
}

type worldRange struct {
	Range
	records []record
	parents []ident.RangeID
}

// record is the n-th record of one sixteenth of the keyspace.
type record struct{ at, n int }

func position(sixteenth int) ident.Position { return ident.Position(sixteenth) << 60 }

func newWorld() *world {
	w := &world{next: 1}
	w.add(keyspace.Full())
	return w
}

func (w *world) add(keyRange keyspace.KeyRange, parents ...*worldRange) *worldRange {
	w.epoch++
	r := &worldRange{Range: Range{ID: w.next, KeyRange: keyRange, First: w.epoch, StartEpoch: w.epoch}}
	w.next++
	w.ranges = append(w.ranges, r)
	for _, p := range parents {
		p.Sealed, p.End = true, ident.Offset(len(p.records))
		p.Children = append(slices.Clip(p.Children), r.ID)
		r.parents = append(r.parents, p.ID)
	}
	return r
}

func (w *world) graph() *Graph {
	g := &Graph{Next: w.next}
	for _, r := range w.ranges {
		g.Ranges = append(g.Ranges, r.Range)
	}
	return g
}

func (w *world) activeRanges() []*worldRange {
	var list []*worldRange
	for _, r := range w.ranges {
		if !r.Sealed {
			list = append(list, r)
		}
	}
	slices.SortFunc(list, func(a, b *worldRange) int {
		if a.KeyRange.First < b.KeyRange.First {
			return -1
		}
		return 1
	})
	return list
}

func (w *world) append(t *rapid.T) {
	for range rapid.IntRange(1, 20).Draw(t, "records") {
		at := rapid.IntRange(0, 15).Draw(t, "sixteenth")
		for _, r := range w.activeRanges() {
			if r.KeyRange.Contains(position(at)) {
				r.records = append(r.records, record{at, w.written[at]})
			}
		}
		w.written[at]++
	}
}

// split splits at the start of a random sixteenth, unless a range already starts there.
func (w *world) split(t *rapid.T) {
	at := position(rapid.IntRange(1, 15).Draw(t, "sixteenth"))
	for _, r := range w.activeRanges() {
		if r.KeyRange.First < at && at <= r.KeyRange.Last {
			w.add(keyspace.KeyRange{First: r.KeyRange.First, Last: at - 1}, r)
			w.add(keyspace.KeyRange{First: at, Last: r.KeyRange.Last}, r)
		}
	}
}

// merge merges two neighbours, if there are any.
func (w *world) merge(t *rapid.T) {
	activeRanges := w.activeRanges()
	if len(activeRanges) < 2 {
		return
	}
	i := rapid.IntRange(0, len(activeRanges)-2).Draw(t, "leaf")
	l, r := activeRanges[i], activeRanges[i+1]
	w.add(keyspace.KeyRange{First: l.KeyRange.First, Last: r.KeyRange.Last}, l, r)
}

// trim removes the oldest records of a range whose ancestors have no records left.
func (w *world) trim(t *rapid.T) {
	r := rapid.SampledFrom(w.ranges).Draw(t, "range")
	if w.olderKept(r) {
		t.Skip("a range before it has records")
	}
	r.Start = ident.Offset(rapid.IntRange(int(r.Start), len(r.records)).Draw(t, "start"))
}

// olderKept reports whether any ancestor of r still has records.
func (w *world) olderKept(r *worldRange) bool {
	return slices.ContainsFunc(w.ranges, func(p *worldRange) bool {
		return slices.Contains(r.parents, p.ID) && (int(p.Start) < len(p.records) || w.olderKept(p))
	})
}

// forget drops a sealed range whose records and parents are gone.
func (w *world) forget(t *rapid.T) {
	for i, r := range w.ranges {
		if r.Sealed && int(r.Start) == len(r.records) && len(r.parents) == 0 {
			w.ranges = slices.Delete(w.ranges, i, i+1)
			for _, c := range w.ranges {
				c.parents = slices.DeleteFunc(c.parents, func(id ident.RangeID) bool { return id == r.ID })
			}
			return
		}
	}
	t.Skip("nothing to forget")
}

// reader is a model reader that stores its cursor as a token.
type reader struct {
	token string
	// next is the next expected record of each sixteenth.
	next         [16]int
	seen, missed int
	// unknown is set once the reader has crossed a gap of unknown size.
	unknown bool
}

func (w *world) join(t *rapid.T) {
	if len(w.readers) == 4 {
		t.Skip("enough readers")
	}
	r := &reader{token: w.graph().Start(topic).Encode()}
	for _, g := range w.ranges {
		for _, rec := range g.records[:g.Start] {
			r.next[rec.at] = max(r.next[rec.at], rec.n+1)
		}
	}
	// Records of forgotten ranges are before the start too.
	for at := range r.next {
		if first, ok := w.firstKept(at); ok {
			r.next[at] = first
		} else {
			r.next[at] = w.written[at]
		}
	}
	w.readers = append(w.readers, r)
}

func (w *world) firstKept(at int) (int, bool) {
	for _, g := range w.ranges {
		for _, rec := range g.records[g.Start:] {
			if rec.at == at {
				return rec.n, true
			}
		}
	}
	return 0, false
}

func (w *world) keeps(rec record) bool {
	return slices.ContainsFunc(w.ranges, func(r *worldRange) bool { return slices.Contains(r.records[r.Start:], rec) })
}

// frontier returns the graph and the normalized cursor for a token.
func (w *world) frontier(t *rapid.T, token string) (*Graph, Frontier) {
	g := w.graph()
	c, err := Decode(token)
	if err != nil {
		t.Fatal(err)
	}
	f, err := g.Normalize(c)
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Check(); err != nil {
		t.Fatalf("%+v: %v", f, err)
	}
	if again, err := g.Normalize(f.Cursor); err != nil || again.Forgotten || again.Encode() != f.Encode() {
		t.Fatalf("%+v is not in normal form: %+v, %v", f, again, err)
	}
	return g, f
}

// delivered is a record as a broker delivers it.
type delivered struct {
	record
	entry int
	step  Step
}

// readPart reads up to n records of a Part as a broker would, and counts the records that were trimmed.
func (w *world) readPart(f *Frontier, p *Part, n int) (list []delivered, missed int) {
	at := f.Entries[p.Entry].Place
	src := w.find(at.Range)
	end := min(int(at.Offset)+n, len(src.records))
	if p.Until > 0 {
		end = min(end, int(p.Until))
	}
	end = max(end, int(src.Start))
	for ; int(at.Offset) < end; at.Offset++ {
		rec := src.records[at.Offset]
		for _, i := range append([]int{p.Entry}, p.More...) {
			switch {
			case !f.Entries[i].KeyRange.Contains(position(rec.at)):
			case at.Offset < src.Start:
				missed++
			default:
				list = append(list, delivered{rec, i, Step{Epoch: at.Epoch, Next: at.Offset + 1}})
			}
		}
	}
	for _, i := range append([]int{p.Entry}, p.More...) {
		f.Entries[i].Place = at
	}
	return list, missed
}

// read reads some records from one range. It returns false at the end of the topic.
func (w *world) read(t *rapid.T, r *reader) bool {
	g, f := w.frontier(t, r.token)
	r.unknown = r.unknown || f.Forgotten
	parts := g.Parts(&f.Cursor)
	if len(parts) == 0 {
		if len(f.KeyRanges()) > 0 {
			t.Fatalf("nothing is readable: %+v", f)
		}
		return false
	}
	end := true
	for i := range f.Entries {
		p := f.Entries[i].Place
		end = end && (p.Range == 0 || int(p.Offset) == len(w.find(p.Range).records))
	}
	p := rapid.SampledFrom(parts).Draw(t, "part")
	if whole := f.Entries[p.Entry].KeyRange == w.find(f.Entries[p.Entry].Place.Range).KeyRange; whole != p.Whole {
		t.Fatalf("part %+v of %+v: Whole = %v, want the opposite", p, f, whole)
	}
	list, missed := w.readPart(&f, &p, rapid.IntRange(0, 10).Draw(t, "records"))
	r.missed += missed
	for _, rec := range list {
		if rec.n < r.next[rec.at] || rec.n > r.next[rec.at] && r.missed == 0 && !r.unknown {
			t.Fatalf("got record %d of bucket %d, want %d", rec.n, rec.at, r.next[rec.at])
		}
		r.next[rec.at] = rec.n + 1
		r.seen++
	}
	r.token = f.Encode()
	return !end
}

// readShare lets another reader temporarily read some of r's key ranges, regardless of range boundaries.
func (w *world) readShare(t *rapid.T, r *reader) {
	_, f := w.frontier(t, r.token)
	r.unknown = r.unknown || f.Forgotten
	var keyRanges []keyspace.KeyRange
	for at := range 16 {
		if rapid.Bool().Draw(t, "shared") {
			keyRanges = append(keyRanges, keyspace.KeyRange{First: position(at), Last: position(at) + 1<<60 - 1})
		}
	}
	other := *r
	other.token = f.Share(keyRanges).Encode()
	for range rapid.IntRange(0, 10).Draw(t, "reads") {
		w.read(t, &other)
	}
	done, err := Decode(other.token)
	if err != nil {
		t.Fatal(err)
	}
	*r = other
	r.token = f.With(done).Encode()
}

func (w *world) find(id ident.RangeID) *worldRange {
	i := slices.IndexFunc(w.ranges, func(r *worldRange) bool { return r.ID == id })
	return w.ranges[i]
}

func TestEveryRecordIsReadOnceOrReportedMissing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld()
		w.join(t)
		t.Repeat(map[string]func(*rapid.T){
			"append": w.append,
			"split":  w.split,
			"merge":  w.merge,
			"trim":   w.trim,
			"forget": w.forget,
			"join":   w.join,
			"read":   func(t *rapid.T) { w.read(t, rapid.SampledFrom(w.readers).Draw(t, "reader")) },
			"share":  func(t *rapid.T) { w.readShare(t, rapid.SampledFrom(w.readers).Draw(t, "reader")) },
		})
		for i, r := range w.readers {
			steps := 0
			for w.read(t, r) {
				if steps++; steps > 100_000 {
					t.Fatalf("reader %d did not finish", i)
				}
			}
			for at, n := range w.written {
				if w.keeps(record{at, n - 1}) && r.next[at] != n {
					t.Fatalf("reader %d read bucket %d up to %d, want %d", i, at, r.next[at], n)
				}
			}
		}
	})
}

// Unless a range was forgotten, the reported gaps add up to exactly the number of missed records.
func TestGapsCountMissedRecords(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld()
		w.join(t)
		t.Repeat(map[string]func(*rapid.T){
			"append": w.append,
			"split":  w.split,
			"merge":  w.merge,
			"trim":   w.trim,
			"read":   func(t *rapid.T) { w.read(t, w.readers[0]) },
			"share":  func(t *rapid.T) { w.readShare(t, w.readers[0]) },
		})
		r := w.readers[0]
		for w.read(t, r) {
		}
		total := 0
		for _, n := range w.written {
			total += n
		}
		if r.seen+r.missed != total {
			t.Fatalf("%d records read and %d reported missing, want %d in total", r.seen, r.missed, total)
		}
	})
}

func TestCursorAheadOfGraphIsDetected(t *testing.T) {
	w := newWorld()
	c := tile(nil, func(int) Place { return Place{Range: 2} })
	if !w.graph().Behind(c) || w.graph().Behind(w.graph().Start(topic)) {
		t.Error("Behind must be true for a cursor ahead of the graph and false for the start")
	}
	if _, err := w.graph().Normalize(c); !errors.Is(err, ErrAhead) {
		t.Fatal(err)
	}
}
