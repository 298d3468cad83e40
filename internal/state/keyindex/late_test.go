package keyindex_test

import (
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/counter"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// replay feeds each record to the index in its own batch of the appropriate kind.
func replay(t *testing.T, x *keyindex.Index, records ...batch.Record) {
	t.Helper()
	if err := x.BeginExtent(keyindex.Extent{Range: 1, KeyRange: keyspace.Full(), Epoch: 1}); err != nil {
		t.Fatal(err)
	}
	for i := range records {
		kind := batch.Data
		if records[i].Original.Epoch != 0 {
			kind = batch.Restated
		}
		b := batch.NewBuilder(batch.Options{Kind: kind})
		if err := b.Add(&records[i]); err != nil {
			t.Fatal(err)
		}
		stored := b.Finish()
		batch.Stamp{Epoch: 1, Base: ident.Offset(i), AppendTime: t0}.Apply(stored)
		var r batch.Reader
		if err := r.Reset(stored); err != nil {
			t.Fatal(err)
		}
		if err := x.Replay(&r); err != nil {
			t.Fatal(err)
		}
	}
}

// A copy that follows a newer put does not override it. Brokers never write such a log, so this tests a safety
// net.
func TestLateCopyIsIgnored(t *testing.T) {
	s := cache.New(1, keyspace.Full())
	replay(t, s.Index,
		batch.Record{Key: []byte("k"), Value: []byte("old")},
		batch.Record{Key: []byte("k"), Value: []byte("new")},
		batch.Record{Key: []byte("k"), Value: []byte("old"), Original: batch.Original{Epoch: 1, AppendTime: t0}})
	if a := s.Get([]byte("k"), t0); a.Item.Version.Offset != 1 || a.Item.Place.Offset != 1 {
		t.Errorf("the key is %+v", a.Item)
	}
}

// A checkpoint that follows a newer delta does not override it.
func TestLateCheckpointLosesNoDelta(t *testing.T) {
	s := counter.New(1, keyspace.Full())
	replay(t, s.Index,
		batch.Record{Kind: batch.Delta, Key: []byte("k"), Value: counter.AppendNumber(nil, 5)},
		batch.Record{Kind: batch.Delta, Key: []byte("k"), Value: counter.AppendNumber(nil, 2)},
		batch.Record{
			Kind: batch.Checkpoint, Key: []byte("k"), Value: counter.AppendNumber(nil, 5),
			Original: batch.Original{Epoch: 1, AppendTime: t0},
		})
	if got := s.Get([]byte("k")); got.Sum != 7 {
		t.Errorf("sum = %d, want 7", got.Sum)
	}
}

// A reader that missed some deltas must see the checkpoint, because it cannot compute the sum otherwise.
func TestCheckpointIsVisibleAfterGap(t *testing.T) {
	h := batch.Header{Kind: batch.Restated, Epoch: 1}
	v := batch.View{Kind: batch.Checkpoint, Offset: 9, Key: []byte("k"), Original: batch.Original{Epoch: 1, Offset: 5}}
	var gaps keyindex.Gaps
	if gaps.Visible(&h, &v) {
		t.Error("checkpoint is visible to a reader that missed nothing")
	}
	gaps = append(gaps, cursors.Gap{KeyRange: keyspace.Full(), Epoch: 1, Offset: 2, To: 1, ToEpoch: 1, ToOffset: 4})
	if !gaps.Visible(&h, &v) {
		t.Error("checkpoint is hidden from a reader that missed earlier deltas")
	}
}
