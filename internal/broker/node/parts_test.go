//go:build ci

package node_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/record"
)

// mixed generates batches of keyed and keyless records with random compression. Each value is the record's
// number within its key.
type mixed struct {
	next map[string]int
	rng  *rand.Rand
}

func (m *mixed) batch() []byte {
	b := batch.NewBuilder(batch.Options{Compression: batch.Compression(m.rng.IntN(3))})
	for range 1 + m.rng.IntN(20) {
		r := record.Record{}
		if k := m.rng.IntN(20); k > 5 {
			r.Key = fmt.Append(nil, "k", k)
		}
		r.Value = fmt.Append(nil, m.next[string(r.Key)])
		m.next[string(r.Key)]++
		if err := b.AddRecord(&r); err != nil {
			panic(err)
		}
	}
	return b.Finish()
}

// Readers of arbitrary key ranges, which stop at different offsets while ranges are split and merged, together
// get every record once and in order per key.
func TestPartsOfRangesAreReadOnce(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { readParts(t, seed) })
	}
}

func readParts(t *testing.T, seed uint64) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	ctx := context.Background()
	written := mixed{map[string]int{}, rand.New(rand.NewPCG(seed, 4))}
	rng := written.rng
	at, err := b.Logs.Resolve(ctx, "t", logreader.Start{})
	if err != nil {
		t.Fatal(err)
	}
	seen, keyless := tally{}, map[string]bool{}
	read := func(share cursors.Cursor, max int) cursors.Cursor {
		d, err := b.Logs.Fetch(ctx, logreader.FetchRequest{Topic: "t", Start: logreader.Start{Kind: logreader.StartCursor, Cursor: share.Encode()}, MaxRecords: max})
		if err != nil || d.Gap != nil {
			t.Fatalf("%v, %v", d.Gap, err)
		}
		each(t, d, func(v *batch.View) {
			if n := fmt.Sprint(seen[string(v.Key)]); v.Key != nil && string(v.Value) != n || v.Key == nil && keyless[string(v.Value)] {
				t.Fatalf("got record %s of key %q, want %s", v.Value, v.Key, n)
			}
			seen[string(v.Key)]++
			if v.Key == nil {
				keyless[string(v.Value)] = true
			}
		})
		next, err := cursors.Decode(d.Cursor)
		if err != nil {
			t.Fatal(err)
		}
		return next
	}
	for range 300 {
		for range rng.IntN(10) {
			if err := send(b, "t", written.batch()); err != nil {
				t.Fatal(err)
			}
		}
		switch n := activeRangesOf(t, b, "t"); {
		case rng.IntN(10) > 0:
		case n == 1 || n < 6 && rng.IntN(2) == 0:
			err = b.Topics.Admin().SplitTopic(ctx, "t", nil)
		default:
			err = b.Topics.Admin().MergeTopic(ctx, "t")
		}
		if err != nil {
			t.Fatal(err)
		}
		var keyRanges []keyspace.KeyRange
		for eighth := range ident.Position(8) {
			if rng.IntN(2) == 0 {
				keyRanges = append(keyRanges, keyspace.KeyRange{First: eighth << 61, Last: eighth<<61 + 1<<61 - 1})
			}
		}
		if len(keyRanges) > 0 {
			at = at.With(read(at.Share(keyRanges), 1+rng.IntN(100)))
		}
	}
	// Two readers with half of the keys each must be able to reach the end.
	for range 1000 {
		for _, half := range []keyspace.KeyRange{{Last: 1<<63 - 1}, {First: 1 << 63, Last: keyspace.Full().Last}} {
			at = at.With(read(at.Share([]keyspace.KeyRange{half}), 100))
		}
		if fmt.Sprint(seen) == fmt.Sprint(written.next) {
			break
		}
	}
	if fmt.Sprint(seen) != fmt.Sprint(written.next) {
		t.Errorf("read %v, want %v", seen, written.next)
	}
}

// A reader at the end of a parent range sees all live keys of its children, even after a restart and a
// compaction of their first segments.
func TestParentReaderSeesChildCopies(t *testing.T) {
	fs := vfs.NewMem()
	b := open(t, fs)
	createSmall(t, b, "c", catalog.Cache)
	put(t, b, "c", "before", "read")
	_, all := read(t, b, "c", "", 1000)
	if err := b.Topics.Admin().SplitTopic(t.Context(), "c", nil); err != nil {
		t.Fatal(err)
	}
	const keys = 50
	pad := fmt.Sprintf("%01000d", 0)
	for i := range keys {
		put(t, b, "c", fmt.Sprint("cold", i), "cold"+pad)
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	b = open(t, fs)
	for i := range 500 {
		put(t, b, "c", fmt.Sprint("hot", i%10), "hot"+pad)
	}
	if err := b.Topics.Admin().CompactTopic(t.Context(), "c"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "ranges that have lost their beginning", func() bool {
		d, err := b.Health.DescribeTopic(t.Context(), "c")
		return err == nil && d.Ranges[1].Start > 0 && d.Ranges[2].Start > 0
	})
	at, err := cursors.Decode(all)
	if err != nil {
		t.Fatal(err)
	}
	for name, keyRanges := range map[string][]keyspace.KeyRange{
		"the whole": {keyspace.Full()},
		"parts":     {{Last: 1<<62 - 1}, {First: 1 << 62, Last: 1<<63 + 1<<61}, {First: 1<<63 + 1<<61 + 1, Last: keyspace.Full().Last}},
	} {
		cold := map[string]int{}
		for i, keyRange := range keyRanges {
			list, _ := read(t, b, "c", at.Share([]keyspace.KeyRange{keyRange}).Encode(), 1000)
			for _, rec := range list {
				if by, some := cold[rec]; some && by != i || rec == "before read" {
					t.Errorf("%s: %q was delivered by parts %d and %d", name, rec, by, i)
				}
				if strings.HasPrefix(rec, "cold") {
					cold[rec] = i
				}
			}
		}
		if len(cold) != keys {
			t.Errorf("%s: got %d cold keys, want %d", name, len(cold), keys)
		}
	}
}

// A read from the beginning reports no gap for records that retention has already deleted, in any range.
func TestReadFromBeginningHasNoGap(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", map[string]string{"segment-bytes": "65536"})
	pad := fmt.Sprintf("%01000d", 0)
	for range 2 {
		for i := range 400 {
			if err := produce(b, "t", fmt.Sprint("v", i, pad)); err != nil {
				t.Fatal(err)
			}
		}
		if err := b.Topics.Admin().SplitTopic(t.Context(), "t", nil); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := b.Topics.Admin().AlterTopic(t.Context(), "t", map[string]string{"retention-bytes": "100000"}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "retention", func() bool {
		d, err := b.Health.DescribeTopic(t.Context(), "t")
		return err == nil && max(d.Ranges[1].Start, d.Ranges[2].Start) > 0
	})
	if d, err := b.Logs.Fetch(t.Context(), logreader.FetchRequest{Topic: "t"}); err != nil || d.Gap != nil {
		t.Errorf("a gap of %+v, %v", d.Gap, err)
	}
}
