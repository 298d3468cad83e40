package keyindex_test

import (
	"slices"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/counter"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// compact runs one compaction step on a random range.
func (w *model) compact(t *rapid.T) {
	w.compactOne(w.anyLeaf(), rapid.SampledFrom([]int{1, 200, 1 << 20}).Draw(t, "budget"))
}

func (w *model) compactOne(r *rng, budget int) (worked bool) {
	if r.x.Sweep(1) {
		return true
	}
	if rec, due := r.x.EmptiedRecord(); due {
		w.store(r, w.encode(batch.Control, &rec), w.now)
		return true
	}
	if r.work == nil {
		oldest, ok := r.x.Oldest()
		if !ok {
			return false
		}
		in := w.ranges[oldest.Range-1]
		i := slices.IndexFunc(in.segments, func(s *segment) bool { return s.meta.Base == oldest.Base })
		r.work = &work{in: in, seg: in.segments[i]}
	}
	k := r.work
	if !k.more {
		if k.next == len(k.seg.batches) {
			r.work = nil
			return true
		}
		w.must(k.source.Reset(k.in.id, k.seg.batches[k.next]))
		k.next++
	}
	w.restate(r, k, budget)
	return true
}

// restate appends one batch of copies, and checks that each matches the newest write of its key in the model.
func (w *model) restate(r *rng, k *work, budget int) {
	b := batch.NewBuilder(batch.Options{Kind: batch.Restated})
	var err error
	if w.counters {
		k.more, err = counter.State{Index: r.x}.CopyLive(&k.source, b, budget)
	} else {
		k.more, err = cache.State{Index: r.x}.CopyLive(&k.source, b, budget)
	}
	w.must(err)
	stored := b.Finish()
	if stored == nil {
		return
	}
	var read batch.Reader
	w.must(read.Reset(stored))
	for read.Next() {
		v := read.Record()
		o := w.latest(string(v.Key), false)
		if version := keyindex.VersionOf(read.Header(), v); version != o.version {
			w.t.Fatalf("compaction copied version %+v of %q, but the newest is %+v", version, v.Key, o.version)
		}
		if w.counters {
			want := w.sum(o.key, false, w.clock(r, r.commit))
			if n, _ := counter.ParseNumber(v.Value); n != want.Int64() || v.Expiry != o.expiry {
				w.t.Fatalf("checkpoint of %q = %d with expiry %d, want %v with expiry %d", v.Key, n, v.Expiry, want, o.expiry)
			}
		} else {
			w.unchanged(o, v)
		}
	}
	w.store(r, stored, w.now)
}

// unchanged checks that a record or its copy matches the original write.
func (w *model) unchanged(o *op, v *batch.View) {
	if string(v.Value) != o.value || v.Time != o.time || roundedUp(v.Expiry) != o.expiry || v.Kind != batch.Value {
		w.t.Fatalf("%q has %+v in the log, and was written as %+v", o.key, v, o)
	}
}

// trim deletes the oldest segment of a random range if no descendant needs it.
func (w *model) trim(t *rapid.T) { w.trimOne(rapid.SampledFrom(w.ranges).Draw(t, "of")) }

func (w *model) trimOne(of *rng) (trimmed bool) {
	if len(of.segments) == 0 {
		return false
	}
	oldest := of.segments[0]
	var children []*rng
	for _, r := range w.leaves() {
		if !slices.Contains(r.lineage(), of) {
			continue
		}
		children = append(children, r)
		free := r.x.Trimmable()
		if !slices.ContainsFunc(free, func(e keyindex.Extent) bool { return e.Range == of.id && e.Base == oldest.meta.Base }) {
			return false
		}
	}
	of.segments = of.segments[1:]
	for _, r := range children {
		if r.work != nil && r.work.seg == oldest {
			r.work = nil
		}
		r.x.Trim(of.id, oldest.end)
		w.same(r)
	}
	return true
}

// look compares the index entry of every key with the model.
func (w *model) look(t *rapid.T) {
	if rapid.IntRange(0, 9).Draw(t, "sweep") == 0 {
		w.anyLeaf().x.Sweep(1)
	}
	if rapid.IntRange(0, 5).Draw(t, "purge") == 0 {
		x := w.anyLeaf().x
		if x.BeginPurge(x.CommittedHead()); x.Purge(1) {
			t.Fatal("the purge of one leaf has not finished")
		}
		for key, e := range x.From(nil) {
			if !e.Live(x.Clock()) || e.Expiry != 0 && (x.FirstExpiry() == 0 || x.FirstExpiry() > keyindex.ExpiryOf(e.Expiry)) {
				t.Fatalf("%q is %+v after a purge at %d, and the first expiry is %d", key, e, x.Clock(), x.FirstExpiry())
			}
		}
	}
	for _, key := range keys {
		r := w.leafOf(key)
		if o, e := w.latest(key, false), r.x.Latest([]byte(key)); o != nil && e.Version != o.version && (e.Version.Epoch != 0 || !o.deleted && o.expiry == 0) {
			t.Fatalf("latest entry of %q, including uncommitted writes = %+v, want %+v", key, e, o)
		}
		if w.counters {
			if got, want := (counter.State{Index: r.x}).Get([]byte(key)), w.sum(key, true, w.clock(r, r.commit)); got.Sum != want.Int64() {
				t.Fatalf("%q is %+v, want %v", key, got, want)
			}
			continue
		}
		w.lookUp(r, key)
	}
	w.scan(t)
}

func (w *model) lookUp(r *rng, key string) {
	s := cache.State{Index: r.x}
	clock := w.clock(r, r.commit)
	got, want := s.Get([]byte(key), w.now), w.value(key, true, clock)
	if got.Found != (want != nil) || s.Clock() != clock {
		w.t.Fatalf("%q is %+v at %d, want %+v at %d", key, got, s.Clock(), want, clock)
	}
	if want == nil {
		return
	}
	if tick := w.value(key, true, w.now) == nil; got.Tick != tick || got.Item.Version != want.version || roundedUp(got.Item.Expiry) != want.expiry {
		w.t.Fatalf("%q is %+v, want %+v and tick %v", key, got, want, tick)
	}
	h, v := w.read(got.Item.Place)
	if string(v.Key) != key || keyindex.VersionOf(&h, v) != want.version {
		w.t.Fatalf("index locates %q at %+v, which holds %+v", key, got.Item.Place, v)
	}
	w.unchanged(want, v)
	if at, ok := s.At([]byte(key), want.version); !ok || at != got.Item.Place {
		w.t.Fatalf("%+v of %q is at %+v, %v", want.version, key, at, ok)
	}
}

// scan checks a paginated scan of all ranges against the model.
func (w *model) scan(t *rapid.T) {
	prefix := rapid.SampledFrom([]string{"", "a", "b", "x"}).Draw(t, "prefix")
	limit := rapid.IntRange(1, 3).Draw(t, "limit")
	var got, want []string
	for _, r := range w.leaves() {
		var place []byte
		for more := true; more; more = place != nil {
			p := cache.State{Index: r.x}.Scan([]byte(prefix), place, limit, w.now)
			for _, l := range p.Items {
				got = append(got, string(l.Key))
			}
			place = p.Next
		}
	}
	for _, key := range keys {
		r := w.leafOf(key)
		if len(key) >= len(prefix) && key[:len(prefix)] == prefix && w.value(key, true, w.clock(r, r.commit)) != nil {
			want = append(want, key)
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Fatalf("Scan(%q) = %q, want %q", prefix, got, want)
	}
}

// quiesce compacts until no work is left. It then checks that only the open segments remain and that no live
// key was lost.
func (w *model) quiesce() {
	for _, r := range w.leaves() {
		w.commit(r, r.end)
		w.begin(r)
	}
	steps := 0
	for again := true; again; {
		again = false
		for _, r := range w.leaves() {
			for w.compactOne(r, 1<<20) {
				if steps++; steps > 10_000 {
					w.t.Fatal("compaction did not finish")
				}
				w.commit(r, r.end)
			}
			for _, of := range slices.Backward(w.ranges) {
				again = w.trimOne(of) || again
			}
		}
	}
	for _, r := range w.ranges {
		if r.x == nil && len(r.segments) > 0 || len(r.segments) > 1 {
			w.t.Fatalf("%v has %d unneeded segments", r.id, len(r.segments))
		}
	}
	w.look(w.t)
	for _, r := range w.leaves() {
		w.same(r)
	}
	if !w.counters {
		for _, r := range w.readers {
			w.finish(r)
		}
	}
}
