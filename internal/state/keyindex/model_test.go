package keyindex_test

import (
	"bytes"
	"fmt"
	"slices"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/counter"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// model simulates a keyed topic: its ranges with their logs and indexes, and a plain list of all writes as the
// reference.
type model struct {
	t        *rapid.T
	counters bool
	ranges   []*rng // in ID order, including sealed ranges
	ops      []op
	now      ident.Timestamp
	readers  []*reader
}

// op is a record that a user wrote.
type op struct {
	key     string
	value   string
	delta   int64
	deleted bool
	expiry  ident.Timestamp // rounded; zero for none
	time    ident.Timestamp
	version keyindex.Version
	in      *rng
}

// rng is a simulated range. Its index is nil after a split or merge.
type rng struct {
	id       ident.RangeID
	keyRange keyspace.KeyRange
	first    ident.Epoch
	epoch    ident.Epoch
	parents  []*rng
	children []*rng
	segments []*segment
	end      ident.Offset
	commit   ident.Offset
	clocks   []moment // log clock after each batch, including trimmed ones
	x        *keyindex.Index
	work     *work
}

type moment struct {
	end  ident.Offset
	time ident.Timestamp
}

type segment struct {
	meta    keyindex.Extent
	end     ident.Offset
	batches [][]byte
}

// work is the progress of compacting one segment.
type work struct {
	in     *rng
	seg    *segment
	next   int // index of the next batch
	source keyindex.Source
	more   bool
}

const t0 = ident.Timestamp(1_700_000_000_000_000)

func newModel(t *rapid.T, counters bool) *model {
	w := &model{t: t, counters: counters, now: t0}
	r := w.add(keyspace.Full(), 1)
	r.x = w.fresh(r)
	w.begin(r)
	return w
}

func (w *model) add(keyRange keyspace.KeyRange, epoch ident.Epoch, parents ...*rng) *rng {
	r := &rng{id: ident.RangeID(len(w.ranges) + 1), keyRange: keyRange, first: epoch, epoch: epoch, parents: parents}
	w.ranges = append(w.ranges, r)
	for _, p := range parents {
		p.children, p.x, p.work = append(p.children, r), nil, nil
		p.dropEmpty()
	}
	return r
}

func (w *model) fresh(r *rng) *keyindex.Index {
	if w.counters {
		return counter.New(r.id, r.keyRange).Index
	}
	return cache.New(r.id, r.keyRange).Index
}

// begin opens a new segment, replacing an empty one.
func (w *model) begin(r *rng) {
	r.dropEmpty()
	s := &segment{meta: keyindex.Extent{Range: r.id, KeyRange: r.keyRange, Epoch: r.epoch, Base: r.end}, end: r.end}
	r.segments = append(r.segments, s)
	w.must(r.x.BeginExtent(s.meta))
}

func (r *rng) dropEmpty() {
	r.segments = slices.DeleteFunc(r.segments, func(s *segment) bool { return len(s.batches) == 0 })
}

func (w *model) must(err error) {
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *model) leaves() (leaves []*rng) {
	for _, r := range w.ranges {
		if r.x != nil {
			leaves = append(leaves, r)
		}
	}
	return leaves
}

func (w *model) leafOf(key string) *rng {
	at := keyspace.PositionOf([]byte(key))
	leaves := w.leaves()
	return leaves[slices.IndexFunc(leaves, func(r *rng) bool { return r.keyRange.Contains(at) })]
}

// store appends a batch at the end of a range's log.
func (w *model) store(r *rng, b []byte, at ident.Timestamp) {
	if b == nil {
		return
	}
	at = max(at, w.clock(r, r.end))
	batch.Stamp{Epoch: r.epoch, Base: r.end, AppendTime: at}.Apply(b)
	h, err := batch.Check(b)
	w.must(err)
	s := r.segments[len(r.segments)-1]
	s.batches = append(s.batches, b)
	r.end, s.end = h.End(), h.End()
	r.clocks = append(r.clocks, moment{r.end, at})
	var read batch.Reader
	w.must(read.Reset(b))
	w.must(r.x.Append(&read))
}

func (w *model) encode(k batch.Kind, r *batch.Record) []byte {
	b := batch.NewBuilder(batch.Options{Kind: k})
	w.must(b.Add(r))
	return b.Finish()
}

// clock returns the log clock of a range at an offset.
func (w *model) clock(r *rng, at ident.Offset) (clock ident.Timestamp) {
	for _, p := range r.parents {
		clock = max(clock, w.clock(p, p.end))
	}
	for _, m := range r.clocks {
		if m.end <= at {
			clock = max(clock, m.time)
		}
	}
	return clock
}

// cut truncates a range's uncommitted log at a batch boundary.
func (w *model) cut(r *rng, from ident.Offset) {
	s := r.segments[len(r.segments)-1]
	s.batches = slices.DeleteFunc(s.batches, func(b []byte) bool { return baseOf(b) >= from })
	r.clocks = slices.DeleteFunc(r.clocks, func(m moment) bool { return m.end > from })
	w.ops = slices.DeleteFunc(w.ops, func(o op) bool { return o.in == r && o.version.Offset >= from })
	r.end, s.end = from, from
	r.x.Discard(from)
	if r.work != nil {
		r.work = nil // its copies may have been truncated, so start over
	}
}

func baseOf(b []byte) ident.Offset {
	h, err := batch.ParseHeader(b)
	if err != nil {
		panic(err)
	}
	return h.Base
}

// tails returns the base offsets of the uncommitted batches.
func (r *rng) tails() (at []ident.Offset) {
	for _, b := range r.segments[len(r.segments)-1].batches {
		if base := baseOf(b); base >= r.commit {
			at = append(at, base)
		}
	}
	return at
}

func (w *model) commit(r *rng, to ident.Offset) {
	r.commit = to
	r.x.Commit(to, func(key string, e *keyindex.Entry) {
		if w.counters && e.Number != w.sumThrough(key, e.Version) {
			w.t.Fatalf("watcher of %q got sum %d at %+v", key, e.Number, e.Version)
		}
	})
}

// settle commits a random prefix of a range's uncommitted batches and discards the rest, as a seal does.
func (w *model) settle(r *rng) {
	if at := r.tails(); len(at) > 0 {
		if i := rapid.IntRange(0, len(at)).Draw(w.t, "survive"); i < len(at) {
			w.cut(r, at[i])
		}
	}
	w.commit(r, r.end)
}

// lineage returns the range and all its ancestors, oldest first.
func (r *rng) lineage() []*rng {
	all := []*rng{r}
	for _, p := range r.parents {
		all = append(all, p.lineage()...)
	}
	slices.SortFunc(all, func(a, b *rng) int { return int(a.id) - int(b.id) })
	return slices.Compact(all)
}

// replay rebuilds the index of a range from the retained logs.
func (w *model) replay(r *rng) *keyindex.Index {
	x := w.fresh(r)
	var read batch.Reader
	for _, in := range r.lineage() {
		for _, s := range in.segments {
			w.must(x.BeginExtent(s.meta))
			for _, b := range s.batches {
				if in != r || baseOf(b) < r.commit {
					w.must(read.Reset(b))
					w.must(x.Replay(&read))
				}
			}
		}
	}
	return x
}

// read finds a record in the logs.
func (w *model) read(p keyindex.Place) (batch.Header, *batch.View) {
	for _, s := range w.ranges[p.Range-1].segments {
		for _, b := range s.batches {
			var r batch.Reader
			w.must(r.Reset(b))
			for r.Next() {
				if r.Record().Offset == p.Offset {
					return *r.Header(), r.Record()
				}
			}
		}
	}
	w.t.Fatalf("no record at %+v", p)
	return batch.Header{}, nil
}

// dump renders an index's live keys and extents for comparison, and checks the extents' key counts.
func (w *model) dump(x *keyindex.Index) string {
	for x.Sweep(1) {
	}
	var b bytes.Buffer
	keys, expired := map[keyindex.Place]uint64{}, map[keyindex.Place]uint64{}
	extents := x.Extents()
	for key, e := range x.From(nil) {
		if e.Size == 0 {
			continue
		}
		place := x.PlaceOf(&e)
		i := slices.IndexFunc(extents, func(s keyindex.Extent) bool {
			return s.Range == place.Range && s.Base <= place.Offset && place.Offset < s.End
		})
		keys[keyindex.Place{Range: place.Range, Offset: extents[i].Base}]++
		if e.Live(x.Clock()) {
			fmt.Fprintf(&b, "%s %v %d until %d at %v\n", key, e.Version, e.Number, e.Expiry, place)
		} else {
			expired[keyindex.Place{Range: place.Range, Offset: extents[i].Base}]++
		}
	}
	fmt.Fprintln(&b, "clock", x.Clock())
	for _, s := range extents {
		// The expired keys of a segment stop counting all at once.
		if at := (keyindex.Place{Range: s.Range, Offset: s.Base}); s.Keys != keys[at] && s.Keys != keys[at]-expired[at] {
			w.t.Fatalf("%d keys are counted in %+v", s.Keys, s)
		}
		fmt.Fprintln(&b, s.Range, s.KeyRange, s.Epoch, s.Base, s.End, s.Bytes, s.Emptied)
	}
	return b.String()
}
