package keyindex_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/counter"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// CopyLive and Scan return after a bounded number of dead keys, so they never hold the range lock for long.
func TestCopyAndScanAreIncremental(t *testing.T) {
	const keys = 12_000
	s := cache.New(1, keyspace.Full())
	if err := s.BeginExtent(keyindex.Extent{Range: 1, KeyRange: keyspace.Full(), Epoch: 1}); err != nil {
		t.Fatal(err)
	}
	b := batch.NewBuilder(batch.Options{})
	for i := range keys {
		r := batch.Record{Key: fmt.Appendf(nil, "%05d", i), Kind: batch.Tombstone}
		if i == keys-1 {
			r.Kind, r.Value = batch.Value, []byte("v")
		}
		if err := b.Add(&r); err != nil {
			t.Fatal(err)
		}
	}
	stored := b.Finish()
	batch.Stamp{Epoch: 1, AppendTime: t0}.Apply(stored)
	var r batch.Reader
	if err := r.Reset(stored); err != nil {
		t.Fatal(err)
	}
	if err := s.Replay(&r); err != nil {
		t.Fatal(err)
	}

	var from keyindex.Source
	if err := from.Reset(1, stored); err != nil {
		t.Fatal(err)
	}
	b.Reset(batch.Options{Kind: batch.Restated})
	steps := 0
	for more := true; more; steps++ {
		var err error
		if more, err = s.CopyLive(&from, b, 1<<20); err != nil {
			t.Fatal(err)
		}
	}
	if b.Count() != 1 || steps != keys/1000 {
		t.Errorf("%d copies in %d steps", b.Count(), steps)
	}

	p := s.Scan(nil, nil, 10, t0)
	if len(p.Items) != 0 || p.Next == nil {
		t.Errorf("first page has %d items and Next = %q", len(p.Items), p.Next)
	}
	if p = s.Scan(nil, p.Next, 10, t0); len(p.Items) != 1 || p.Next != nil {
		t.Errorf("second page has %d items and Next = %q", len(p.Items), p.Next)
	}
}

func TestCompactionLooksUpOneDeltaPerCounter(t *testing.T) {
	b := batch.NewBuilder(batch.Options{})
	for _, key := range []string{"a", "b", "a", "a", "c", "b"} {
		if err := b.Add(&batch.Record{Key: []byte(key), Kind: batch.Delta, Value: counter.AppendNumber(nil, 1)}); err != nil {
			t.Fatal(err)
		}
	}
	stored := b.Finish()
	batch.Stamp{Epoch: 1, AppendTime: t0}.Apply(stored)
	skipped := func(s counter.State) (offsets []ident.Offset) {
		for at := range ident.Offset(6) {
			if s.Skips(keyindex.Place{Range: 1, Offset: at}) {
				offsets = append(offsets, at)
			}
		}
		return offsets
	}
	for name, read := range map[string]func(counter.State, *batch.Reader) error{
		"replayed": counter.State.Replay,
		"appended": func(s counter.State, r *batch.Reader) error {
			defer s.Commit(6, nil)
			return s.Append(r)
		},
	} {
		s := counter.New(1, keyspace.Full())
		var r batch.Reader
		if err := errors.Join(s.BeginExtent(keyindex.Extent{Range: 1, KeyRange: keyspace.Full(), Epoch: 1}), r.Reset(stored), read(s, &r)); err != nil {
			t.Fatal(err)
		}
		if got := skipped(s); !slices.Equal(got, []ident.Offset{2, 3, 5}) {
			t.Errorf("%s: skipped %v, want [2 3 5]", name, got)
		}
	}
}
