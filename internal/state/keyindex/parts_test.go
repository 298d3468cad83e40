package keyindex_test

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// A parallel replay followed by Join yields the same index as a sequential replay, and that index accepts
// further writes.
func TestParallelReplayMatchesSequential(t *testing.T) {
	draw := rand.New(rand.NewPCG(1, 2))
	name := func() []byte { return binary.BigEndian.AppendUint32(nil, draw.Uint32N(30_000)<<8) }
	builder, end := batch.NewBuilder(batch.Options{}), ident.Offset(0)
	more := func() []byte {
		for range 1000 {
			rec := batch.Record{Key: name(), Value: []byte("value")}
			if draw.IntN(5) == 0 {
				rec.Kind, rec.Value = batch.Tombstone, nil
			}
			if err := builder.Add(&rec); err != nil {
				t.Fatal(err)
			}
		}
		b := builder.Finish()
		batch.Stamp{Epoch: 1, Base: end, AppendTime: t0 + ident.Timestamp(end)}.Apply(b)
		end += 1000
		return b
	}
	replay := func(x *keyindex.Index, b []byte) {
		var r batch.Reader
		if err := r.Reset(b); err != nil {
			t.Fatal(err)
		}
		if err := x.Replay(&r); err != nil {
			t.Fatal(err)
		}
	}
	whole, other := cache.New(1, keyspace.Full()).Index, cache.New(1, keyspace.Full()).Index
	bounds := [][]byte{name(), name(), name()}
	slices.SortFunc(bounds, slices.Compare[[]byte])
	parts := other.Parts(bounds)
	for _, x := range append(slices.Clone(parts), whole) {
		if err := x.BeginExtent(keyindex.Extent{Range: 1, KeyRange: keyspace.Full(), Epoch: 1}); err != nil {
			t.Fatal(err)
		}
	}
	for range 50 {
		b := more()
		replay(whole, b)
		for _, x := range parts {
			replay(x, b)
		}
	}
	keyindex.Join(parts)
	for range 50 { // keep writing to the joined index
		b := more()
		replay(whole, b)
		replay(other, b)
	}
	if got, want := other.Extents(), whole.Extents(); !slices.Equal(got, want) {
		t.Errorf("extents %+v, want %+v", got, want)
	}
	type entry struct {
		key string
		keyindex.Entry
	}
	list := func(x *keyindex.Index) (all []entry) {
		for key, e := range x.From(nil) {
			if got := x.Get(key); got != e {
				t.Fatalf("key %x: Get = %+v, but iteration yields %+v", key, got, e)
			}
			all = append(all, entry{string(key), e})
		}
		return all
	}
	if got, want := list(other), list(whole); len(want) < 20_000 || !slices.Equal(got, want) {
		t.Errorf("got %d keys, want the same %d keys", len(got), len(want))
	}
}
