package batch

import (
	"bytes"
	"errors"
	"math"
	"testing"
)

func all([]byte, bool) bool { return true }

// Select picks all records that match.
func Select(b []byte, skip, take int, match func(key []byte, hasKey bool) bool) ([]byte, int, error) {
	var picked [1]Picked
	passed, err := Pick(b, skip, take, Budget{MaxRecords, math.MaxInt}, picked[:], func(v *View) int {
		if match(v.Key, v.Key != nil) {
			return 0
		}
		return -1
	})
	if h, e := ParseHeader(b); err == nil && e == nil && passed != min(take, max(int(h.Count)-skip, 0)) {
		err = errors.New("not all was gone over")
	}
	return picked[0].Batch, picked[0].Count, err
}

func TestSelectFromSparseBatchKeepsOffsets(t *testing.T) {
	sparse := golden(t, "sparse")
	out, n, err := Select(sparse, 0, 3, all)
	if err != nil || n != 3 || !bytes.Equal(out, sparse) {
		t.Fatalf("selected %d records, want 3 and identical bytes: %v", n, err)
	}
	out, n, err = Select(sparse, 2, 1, all)
	if err != nil || n != 1 {
		t.Fatal(n, err)
	}
	h, err := Check(out)
	if err != nil || h.Base != 1004 || h.UserBefore != 994 {
		t.Fatalf("%+v, %v", h, err)
	}
}

func TestSelectKeepsOriginals(t *testing.T) {
	out, n, err := Select(golden(t, "restated"), 3, 2, all)
	if err != nil || n != 2 {
		t.Fatal(n, err)
	}
	var r Reader
	if err := r.Reset(out); err != nil || !r.Next() {
		t.Fatal(err, r.Err())
	}
	if v := r.Record(); v.Original.Epoch != 2 || v.Original.Offset != 60 || v.AppendTime != v.Original.AppendTime {
		t.Fatalf("%+v", v)
	}
	if h := r.Header(); h.Kind != Restated || h.UserBefore != goldenStamp.UserBefore {
		t.Fatalf("%+v", *h)
	}
}

func TestSelectFromLargestBatchIsReadable(t *testing.T) {
	b := NewBuilder(Options{Compression: S2})
	short := Record{Value: make([]byte, 124)} // sized so that the added offset needs a longer length prefix
	for b.Count() < MaxRecords-1 {
		if err := b.Add(&short); err != nil {
			t.Fatal(err)
		}
	}
	last := Record{Value: make([]byte, MaxSize-b.Size()-6)}
	if err := b.Add(&last); err != nil || b.Size() != MaxSize {
		t.Fatal(err, b.Size())
	}
	out, n, err := Select(b.Finish(), 0, MaxRecords, all)
	if err != nil || n != MaxRecords {
		t.Fatal(n, err)
	}
	if len(out) <= MaxSize {
		t.Fatalf("output has %d bytes, want more than MaxSize for the test to be meaningful", len(out))
	}
	if readAll(t, out) != MaxRecords {
		t.Fatal("records are missing, want MaxRecords")
	}
}

func TestSelectRejectsCorruptBatch(t *testing.T) {
	b := golden(t, "plain")
	b[len(b)-1] ^= 1
	for name, b := range map[string][]byte{
		"a flipped bit": b,
		"a bad record":  wrap(Header{Count: 1}, []byte{3, 0, 0}),
	} {
		if out, n, err := Select(b, 0, 10, all); !errors.Is(err, ErrCorrupt) || out != nil || n != 0 {
			t.Errorf("%s: %d records, %v", name, n, err)
		}
	}
}

// Pick respects its budget however far the batch expands, and resuming after the consumed records misses none.
func TestPickStopsAtBudget(t *testing.T) {
	b := NewBuilder(Options{Compression: Zstd})
	for i := range 100 {
		if err := b.Add(&Record{Key: []byte{byte(i)}, Value: make([]byte, 1000)}); err != nil {
			t.Fatal(err)
		}
	}
	packed := b.Finish()
	for _, room := range []Budget{{7, math.MaxInt}, {MaxRecords, 10_000}, {MaxRecords, 2500}} {
		next := 0
		for skip := 0; skip < 100; {
			var picked [2]Picked
			passed, err := Pick(packed, skip, 100-skip, room, picked[:], func(v *View) int { return int(v.Key[0])%3 - 1 })
			if err != nil || passed == 0 {
				t.Fatal(passed, err)
			}
			if n, size := picked[0].Count+picked[1].Count, len(picked[0].Batch)+len(picked[1].Batch); n > room.Records || size > room.Bytes {
				t.Fatalf("picked %d records of %d bytes, exceeding the limit %+v", n, size, room)
			}
			skip += passed
			next += picked[0].Count + picked[1].Count
			for i, p := range picked {
				if p.Count > 0 && readAll(t, p.Batch) != p.Count {
					t.Fatalf("batch %d does not contain the reported %d records", i, p.Count)
				}
			}
		}
		if next != 66 {
			t.Errorf("%+v: %d of 66 records were picked", room, next)
		}
	}
}
