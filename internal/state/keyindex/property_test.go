package keyindex_test

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/counter"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

var keys = []string{"", "a", "ab", "abc", "b", "ba", "c"}

// anyKey draws a key, with a bias that picks "a" half of the time.
func anyKey(t *rapid.T) string {
	return rapid.SampledFrom(append([]string{"a", "a", "a", "a", "a"}, keys...)).Draw(t, "key")
}

// TestCacheMatchesModel compares a cache with a reference model under random conditional writes, deletes,
// reads, expiries, splits, merges, restarts, truncations and compactions.
func TestCacheMatchesModel(t *testing.T) { check(t, false) }

// TestCounterMatchesModel is the same test for counters.
func TestCounterMatchesModel(t *testing.T) { check(t, true) }

func check(t *testing.T, counters bool) {
	rapid.Check(t, func(t *rapid.T) {
		w := newModel(t, counters)
		write := w.put
		if counters {
			write = w.adding
		}
		t.Repeat(map[string]func(*rapid.T){
			"write": write, "write more": write, "write on": write,
			"commit": w.committing, "discard": w.discard, "wait": w.wait,
			"roll": w.roll, "restart": w.restart, "split": w.split, "merge": w.merge,
			"compact": w.compact, "compact on": w.compact, "compact more": w.compact, "trim": w.trim,
			"read": w.reading, "": w.look,
		})
		w.quiesce()
	})
}

func (w *model) anyLeaf() *rng { return rapid.SampledFrom(w.leaves()).Draw(w.t, "range") }

// latest returns the newest write of a key, optionally among committed writes only.
func (w *model) latest(key string, committed bool) *op {
	for i := len(w.ops) - 1; i >= 0; i-- {
		if o := &w.ops[i]; o.key == key && (!committed || o.version.Offset < o.in.commit) {
			return o
		}
	}
	return nil
}

// value returns the newest write of a key, or nil if the key is deleted or expired at the given time.
func (w *model) value(key string, committed bool, at ident.Timestamp) *op {
	o := w.latest(key, committed)
	if o == nil || o.deleted || o.expiry != 0 && o.expiry <= at {
		return nil
	}
	return o
}

// wrote adds the next write of a range to the model.
func (w *model) wrote(r *rng, o op) {
	o.in, o.version = r, keyindex.Version{Epoch: r.epoch, Offset: r.end}
	if before := w.latest(o.key, false); before != nil && o.version.Compare(before.version) <= 0 {
		w.t.Fatalf("%+v of %q follows %+v", o.version, o.key, before.version)
	}
	w.ops = append(w.ops, o)
}

func (w *model) put(t *rapid.T) {
	key := anyKey(t)
	r := w.leafOf(key)
	at := max(w.now, w.clock(r, r.end))
	var c cache.Condition
	switch current := w.latest(key, false); rapid.IntRange(0, 3).Draw(t, "condition") {
	case 0:
		c.Absent = true
	case 1, 2:
		if current != nil {
			c.Version = current.version
		}
	}
	s := cache.State{Index: r.x}
	v := s.Evaluate([]byte(key), c, at)
	if v.Tick {
		if w.value(key, false, w.clock(r, r.end)) == nil || w.value(key, false, at) != nil {
			t.Fatalf("%q was wrongly reported as expiring now", key)
		}
		w.tick(r)
		if v = s.Evaluate([]byte(key), c, at); v.Tick {
			t.Fatal("Evaluate still needs a tick after one was appended")
		}
	}
	var current keyindex.Version
	if o := w.value(key, false, at); o != nil {
		current = o.version
	}
	holds := (!c.Absent || current.Epoch == 0) && (c.Version.Epoch == 0 || c.Version == current)
	if v.Holds != holds || v.Current != current {
		t.Fatalf("%+v of %q: %+v, and the key has %+v", c, key, v, current)
	}
	// A rejection must follow from the log clock alone, so that it holds under any wall clock.
	if !v.Holds && current.Epoch == 0 && w.value(key, false, w.clock(r, r.end)) != nil {
		t.Fatalf("%q was reported absent, but the log has no timestamp at which it expired", key)
	}
	if v.Holds {
		w.store(r, w.encode(batch.Data, w.drawPut(t, r, key, at)), at)
	}
}

// drawPut draws a tombstone or a value with an optional expiry.
func (w *model) drawPut(t *rapid.T, r *rng, key string, at ident.Timestamp) *batch.Record {
	o := op{key: key, time: at - 7}
	rec := &batch.Record{Key: []byte(key), Time: o.time}
	if o.deleted = rapid.IntRange(0, 4).Draw(t, "delete") == 0; o.deleted {
		rec.Kind = batch.Tombstone
	} else {
		o.value = fmt.Sprint("value ", r.id, r.end)
		rec.Value = []byte(o.value)
		if ttl := rapid.SampledFrom([]ident.Timestamp{0, 0, 0, -5, 1, 150_000, 500_000, math.MaxInt64 - 2*t0}).Draw(t, "ttl"); ttl != 0 {
			rec.Expiry = at + ttl
			o.expiry = roundedUp(rec.Expiry)
		}
	}
	w.wrote(r, o)
	return rec
}

// adding draws a counter operation: an add, an add with an expiry, or a delete.
func (w *model) adding(t *rapid.T) {
	key := anyKey(t)
	r := w.leafOf(key)
	switch rapid.IntRange(0, 5).Draw(t, "change") {
	case 0:
		w.wrote(r, op{key: key, deleted: true, time: max(w.now, w.clock(r, r.end))})
		w.store(r, w.encode(batch.Data, &batch.Record{Kind: batch.Tombstone, Key: []byte(key)}), w.now)
	case 1, 2:
		w.addOne(t, r, key)
	default:
		w.addMany(t, r, key)
	}
}

// addOne adds one delta as a broker would, with the counter's expiry in the record.
func (w *model) addOne(t *rapid.T, r *rng, key string) {
	at := max(w.now, w.clock(r, r.end))
	now, want := counter.State{Index: r.x}.LatestSum([]byte(key), at), w.sum(key, false, at)
	if now.Sum != want.Int64() {
		t.Fatalf("%q is %+v at %d, want %v", key, now, at, want)
	}
	sum, err := now.Plus(7)
	if err != nil {
		return
	}
	rec := &batch.Record{Kind: batch.Delta, Key: []byte(key), Value: counter.AppendNumber(nil, 7), Expiry: now.Expiry}
	if ttl := rapid.SampledFrom([]ident.Timestamp{0, 1, 150_000, 500_000}).Draw(t, "ttl"); ttl != 0 {
		rec.Expiry = at + ttl
	}
	w.wrote(r, op{key: key, delta: 7, time: at, expiry: roundedUp(rec.Expiry)})
	w.store(r, w.encode(batch.Data, rec), at)
	if got := (counter.State{Index: r.x}).LatestSum([]byte(key), at); got.Sum != sum || !got.Found {
		t.Fatalf("%q is %+v after an add, want %d", key, got, sum)
	}
}

func (w *model) addMany(t *rapid.T, r *rng, key string) {
	w.tick(r)
	at := w.clock(r, r.end)
	b := batch.NewBuilder(batch.Options{})
	sum := w.sum(key, false, at)
	before, fits := slices.Clone(w.ops), true
	var want []int64
	for i := range rapid.IntRange(1, 3).Draw(t, "deltas") {
		delta := rapid.SampledFrom([]int64{0, 1, -3, 10, math.MaxInt64 / 2, math.MinInt64 / 2, math.MinInt64}).Draw(t, "delta")
		w.must(b.Add(&batch.Record{Kind: batch.Delta, Key: []byte(key), Value: counter.AppendNumber(nil, delta)}))
		sum.Add(sum, big.NewInt(delta))
		fits = fits && sum.IsInt64()
		want = append(want, sum.Int64())
		w.ops = append(w.ops, op{
			key: key, delta: delta, in: r, time: at, version: keyindex.Version{Epoch: r.epoch, Offset: r.end + ident.Offset(i)},
		})
	}
	stored := b.Finish()
	var read batch.Reader
	w.must(read.Reset(stored))
	sums, err := counter.State{Index: r.x}.Evaluate(&read)
	switch {
	case fits && (err != nil || !slices.Equal(sums, want)):
		t.Fatalf("the sums of %q are %v (%v), want %v", key, sums, err, want)
	case !fits && !errors.Is(err, &status.Error{Code: status.SumOverflow}):
		t.Fatalf("%q overflows to %v: %v", key, sum, err)
	case fits:
		w.store(r, stored, at)
	default:
		w.ops = before
	}
}

// sum returns the model's value of a counter at the given time.
func (w *model) sum(key string, committed bool, at ident.Timestamp) *big.Int {
	return w.sumOf(at, func(o *op) bool { return o.key == key && (!committed || o.version.Offset < o.in.commit) })
}

// sumThrough returns the sum of a key's deltas up to a version.
func (w *model) sumThrough(key string, v keyindex.Version) int64 {
	return w.sumOf(0, func(o *op) bool { return o.key == key && o.version.Compare(v) <= 0 }).Int64()
}

// sumOf adds the selected deltas, restarting from zero after each delete or expiry.
func (w *model) sumOf(at ident.Timestamp, counts func(*op) bool) *big.Int {
	sum, expiry := new(big.Int), ident.Timestamp(0)
	reset := func(at ident.Timestamp) {
		if expiry != 0 && expiry <= at {
			sum.SetInt64(0)
		}
	}
	for i := range w.ops {
		o := &w.ops[i]
		if !counts(o) {
			continue
		}
		reset(o.time)
		if expiry = o.expiry; o.deleted {
			sum.SetInt64(0)
		}
		sum.Add(sum, big.NewInt(o.delta))
	}
	reset(at)
	return sum
}

// roundedUp rounds an expiry as the index does.
func roundedUp(expiry ident.Timestamp) ident.Timestamp {
	for expiry%100_000 != 0 {
		expiry++
	}
	return expiry
}

// tick advances the range's log clock to the current time.
func (w *model) tick(r *rng) {
	w.store(r, w.encode(batch.Control, &batch.Record{Time: w.now}), w.now)
}

func (w *model) wait(t *rapid.T) {
	w.now += rapid.SampledFrom([]ident.Timestamp{1, 99_999, 100_000, 400_000}).Draw(t, "wait")
}

func (w *model) committing(t *rapid.T) {
	r := w.anyLeaf()
	w.commit(r, rapid.SampledFrom(append(r.tails(), r.end)).Draw(t, "commit"))
}

func (w *model) discard(t *rapid.T) {
	r := w.anyLeaf()
	if at := r.tails(); len(at) > 0 {
		w.cut(r, rapid.SampledFrom(at).Draw(t, "from"))
	}
}

func (w *model) roll(*rapid.T) {
	r := w.anyLeaf()
	w.settle(r)
	if len(r.segments[len(r.segments)-1].batches) > 0 {
		w.begin(r)
	}
}

// restart simulates a new leader, which rebuilds the index by replaying the logs.
func (w *model) restart(*rapid.T) {
	r := w.anyLeaf()
	w.settle(r)
	w.same(r)
	r.work = nil
	r.x = w.replay(r)
	r.epoch++
	w.begin(r)
}

// same checks that a range's index equals a fresh replay of its logs.
func (w *model) same(r *rng) {
	is := w.dump(r.x)
	if replayed := w.dump(w.replay(r)); replayed != is {
		w.t.Fatalf("index of %v:\n%s\nreplayed from its logs:\n%s", r.id, is, replayed)
	}
}

func (w *model) split(t *rapid.T) {
	p := w.anyLeaf()
	at := keyspace.PositionOf([]byte(rapid.SampledFrom(keys).Draw(t, "at")))
	if at == p.keyRange.First || !p.keyRange.Contains(at) || len(w.leaves()) > 3 {
		t.Skip("no place to split")
	}
	w.settle(p)
	x := p.x
	for _, keyRange := range []keyspace.KeyRange{{First: p.keyRange.First, Last: at - 1}, {First: at, Last: p.keyRange.Last}} {
		r := w.add(keyRange, p.epoch+1, p)
		var err error
		r.x, err = x.Child(r.id, keyRange)
		w.must(err)
		w.begin(r)
	}
}

func (w *model) merge(t *rapid.T) {
	leaves := w.leaves()
	slices.SortFunc(leaves, func(a, b *rng) int {
		if a.keyRange.First < b.keyRange.First {
			return -1
		}
		return 1
	})
	if len(leaves) < 2 {
		t.Skip("one range")
	}
	i := rapid.IntRange(0, len(leaves)-2).Draw(t, "merge")
	l, u := leaves[i], leaves[i+1]
	w.settle(l)
	w.settle(u)
	x, err := keyindex.Merge(l.x, u.x, ident.RangeID(len(w.ranges)+1))
	w.must(err)
	r := w.add(keyspace.KeyRange{First: l.keyRange.First, Last: u.keyRange.Last}, max(l.epoch, u.epoch)+1, l, u)
	r.x = x
	w.begin(r)
}
