package segobject

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"hash/crc32"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/record"
)

var update = flag.Bool("update", false, "rewrite the golden file")

// example returns a segment with one batch of two records for each size. Batch i is appended at time 10*(i+1).
func example(t testing.TB, fill byte, sizes ...int) (Segment, [][]byte) {
	t.Helper()
	s := Segment{Topic: ident.TopicID{1, 2, 3}, Range: 4, ID: 5, From: Point{Offset: 100, UserBefore: 90, Chain: 77}}
	s.To = s.From
	var list [][]byte
	for i, size := range sizes {
		b := batch.NewBuilder(batch.Options{})
		for range 2 {
			if err := b.AddRecord(&record.Record{Value: bytes.Repeat([]byte{fill}, size/2), Time: time.UnixMicro(1)}); err != nil {
				t.Fatal(err)
			}
		}
		raw := b.Finish()
		batch.Stamp{Epoch: 1, Base: s.To.Offset, UserBefore: s.To.UserBefore, Chain: s.To.Chain, AppendTime: ident.Timestamp(10 * (i + 1))}.Apply(raw)
		s.To, list = Point{s.To.Offset + 2, s.To.UserBefore + 2, batch.NextChain(raw)}, append(list, raw)
	}
	return s, list
}

func build(t testing.TB, s Segment, list [][]byte) (object []byte, indexAt int64) {
	t.Helper()
	b := NewBuilder(s)
	for _, raw := range list {
		if err := b.Add(raw); err != nil {
			t.Fatal(err)
		}
	}
	trailer, at, err := b.Trailer()
	if err != nil {
		t.Fatal(err)
	}
	return append(slices.Concat(list...), trailer...), at
}

// decode returns all batches of an object.
func decode(object []byte, s Segment, indexAt int64) (all [][]byte, err error) {
	x, err := ParseTrailer(object[min(indexAt, int64(len(object))):], s, indexAt)
	if err != nil {
		return nil, err
	}
	for i := range x.Len() {
		list, err := x.Batches(i, object[x.Block(i).At:x.Block(i+1).At])
		if err != nil {
			return nil, err
		}
		all = append(all, list...)
	}
	return all, nil
}

func TestGoldenObject(t *testing.T) {
	const name = "testdata/object-v1.bin"
	s, list := example(t, 'x', 10, 40, 20)
	object, indexAt := build(t, s, list)
	if *update {
		if err := os.WriteFile(name, object, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	stored, err := os.ReadFile(name)
	if err != nil || !bytes.Equal(stored, object) {
		t.Fatalf("%s differs from the current encoding: %v", name, err)
	}
	if got, err := decode(stored, s, indexAt); err != nil || !slices.EqualFunc(got, list, bytes.Equal) {
		t.Errorf("%s decodes to %d batches: %v", name, len(got), err)
	}
}

func TestIndexFindsBlocksByOffsetAndTime(t *testing.T) {
	s, list := example(t, 'x', 100<<10, 100<<10, 100<<10, 600<<10, 10)
	object, indexAt := build(t, s, list)
	x, err := ParseTrailer(object[indexAt:], s, indexAt)
	if err != nil || x.Len() != 4 {
		t.Fatalf("got %+v, %v; want 4 blocks", x, err)
	}
	for offset, want := range map[ident.Offset]int{100: 0, 103: 0, 104: 1, 106: 2, 109: 3, 110: 4} {
		if got := x.Find(offset); got != want {
			t.Errorf("Find(%d) = %d, want %d", offset, got, want)
		}
	}
	for at, want := range map[ident.Timestamp]int{0: 0, 20: 0, 21: 1, 40: 2, 50: 3, 51: 4} {
		if got := x.FindTime(at); got != want {
			t.Errorf("FindTime(%d) = %d, want %d", at, got, want)
		}
	}
	for n, want := range map[int64]int{0: 1, 400 << 10: 2, 1 << 30: 4} {
		if got := x.Extend(0, n); got != want {
			t.Errorf("Extend(0, %d) = %d, want %d", n, got, want)
		}
	}
}

func TestEveryChangeOfObjectIsDetected(t *testing.T) {
	s, list := example(t, 'x', 10, 40, 20)
	object, indexAt := build(t, s, list)
	for i := range object {
		flipped := slices.Clone(object)
		flipped[i] ^= 1
		for what, damaged := range map[string][]byte{"flipped": flipped, "truncated": object[:i]} {
			if _, err := decode(damaged, s, indexAt); !errors.Is(err, ErrCorrupt) {
				t.Fatalf("%s at byte %d: got %v, want ErrCorrupt", what, i, err)
			}
		}
	}
	// Another segment with the same offsets and sizes has valid checksums of its own.
	other, batches := example(t, 'y', 10, 40, 20)
	replaced, _ := build(t, other, batches)
	for _, damaged := range [][]byte{replaced, slices.Concat(replaced[:indexAt], object[indexAt:])} {
		if _, err := decode(damaged, s, indexAt); !errors.Is(err, ErrCorrupt) {
			t.Errorf("batches of another segment: got %v, want ErrCorrupt", err)
		}
	}
	object[len(object)-8]++
	if _, err := ParseTrailer(withChecksum(object[indexAt:]), s, indexAt); !errors.Is(err, ErrVersion) {
		t.Errorf("version 2: got %v, want ErrVersion", err)
	}
}

func TestBuilderRejectsBatchesThatDifferFromSeal(t *testing.T) {
	s, list := example(t, 'x', 10, 10)
	b := NewBuilder(s)
	if b.Add(list[1]) == nil || b.Add(list[0]) != nil {
		t.Error("the builder must accept exactly the next batch")
	}
	if _, _, err := b.Trailer(); err == nil {
		t.Error("an incomplete segment got a trailer")
	}
}

func withChecksum(trailer []byte) []byte {
	n := max(len(trailer)-4, 0)
	return binary.LittleEndian.AppendUint32(slices.Clone(trailer[:n]), crc32.Checksum(trailer[:n], castagnoli))
}

// FuzzDecode checks that whatever is accepted has the segment's batches. It repairs the checksum of the trailer, so
// that the fuzzer gets past it.
func FuzzDecode(f *testing.F) {
	s, list := example(f, 'x', 10, 40, 20)
	object, indexAt := build(f, s, list)
	f.Add(object)
	f.Fuzz(func(t *testing.T, b []byte) {
		at := min(indexAt, int64(len(b)))
		got, err := decode(slices.Concat(b[:at], withChecksum(b[at:])), s, indexAt)
		if err == nil && !slices.EqualFunc(got, list, bytes.Equal) {
			t.Errorf("accepted %d other batches", len(got))
		}
	})
}
