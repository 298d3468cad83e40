package batch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/kafkarecords"
)

type failer interface{ Fatalf(string, ...any) }

// viewsOf returns the records of b after the given calls of Skip, without their sequence numbers.
func viewsOf(t failer, b []byte, skips ...int) []View {
	var r Reader
	views := []View{}
	if b == nil {
		return views
	}
	_ = r.Reset(b)
	for _, n := range skips {
		r.Skip(n)
	}
	for r.Next() {
		r.view.Sequence = 0
		views = append(views, r.view)
	}
	if r.Err() != nil {
		t.Fatalf("read: %v", r.Err())
	}
	return views
}

func requireViews(t failer, what string, got, want []View) {
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s: got %+v, want %+v", what, got, want)
	}
}

// thinChecked thins b, and checks that the survivors read as before.
func thinChecked(t failer, b []byte, keep func(index int) bool) []byte {
	was, _ := ParseHeader(b)
	rest, want := viewsOf(t, b), []View{}
	out, kept, err := new(Thinner).Thin(b, func(e *Entry) bool {
		v := rest[0]
		if rest = rest[1:]; !reflect.DeepEqual(*e, Entry{int(v.Offset - was.Base), v.Key, len(v.Value) == 0 && v.hasNullValue(), v.Time}) {
			t.Fatalf("got the entry %+v for %+v", *e, v)
		}
		if !keep(e.Index) {
			return false
		}
		want = append(want, v)
		return true
	})
	if err != nil || kept != len(want) || len(rest) > 0 {
		t.Fatalf("kept %d records, want %d: %v", kept, len(want), err)
	}
	requireViews(t, "survivors", viewsOf(t, out), want)
	h, _ := ParseHeader(out)
	if kept == was.Records() {
		if !bytes.Equal(out, b) || &out[0] == &b[0] {
			t.Fatalf("a batch that keeps all records is not copied")
		}
	} else if !h.Thinned || h.HasProducer || h.Count != was.Count || h.Kind != was.Kind || h.RawSize > was.RawSize || h.Empty() != (kept == 0) ||
		!bytes.Equal(out[atEpoch:atPayloadCRC], b[atEpoch:atPayloadCRC]) || out[atVersion] == Version {
		t.Fatalf("thinned %+v to %+v", was, h)
	}
	return out
}

func TestThinnedBatchIsReadByOffset(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		b, _, _, _ := drawBatch(rt)
		if codec := rapid.IntRange(-4, 4).Draw(rt, "codec"); codec > 0 {
			b = kafkaGolden(t, kafkarecords.Codec(codec))
		}
		for range 2 {
			b = thinChecked(rt, b, func(int) bool { return rapid.IntRange(0, 3).Draw(rt, "keep") != 1 })
			checkOffsets(rt, b)
		}
	})
}

func checkOffsets(t *rapid.T, b []byte) {
	h, _ := ParseHeader(b)
	skip := rapid.IntRange(0, int(h.Count)).Draw(t, "skip")
	take := rapid.IntRange(0, int(h.Count)-skip).Draw(t, "take")
	from := h.Base + ident.Offset(skip)
	want := slices.DeleteFunc(viewsOf(t, b), func(v View) bool { return v.Offset < from })
	requireViews(t, "Skip", viewsOf(t, b, skip/2, skip-skip/2), want)

	want = slices.DeleteFunc(want, func(v View) bool { return int(v.Offset-from) >= take })
	budget, wantPassed := Budget{rapid.IntRange(0, 5).Draw(t, "budget"), MaxSize}, take
	if len(want) > budget.Records {
		want, wantPassed = want[:budget.Records], int(want[budget.Records].Offset-from)
	}
	picked := make([]Picked, 2)
	passed, err := Pick(b, skip, take, budget, picked[:1], func(*View) int { return 0 })
	u, _ := Unpack(b, func(*View) ident.Position { return 0 })
	if again := u.Pick(skip, take, budget, picked[1:], func(ident.Position) int { return 0 }); err != nil || passed != wantPassed || again != passed {
		t.Fatalf("passed %d and %d offsets, want %d: %v", passed, again, wantPassed, err)
	}
	for _, p := range picked {
		if requireViews(t, "Pick", viewsOf(t, p.Batch), want); p.Count > 0 && p.Batch[atVersion] != Version {
			t.Fatalf("picked a batch that released clients cannot read")
		}
	}
}

func TestBuilderLeavesOffsetsOut(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		o := Options{Compression: Compression(rapid.IntRange(0, 2).Draw(t, "compression"))}
		if rapid.Bool().Draw(t, "marked") {
			o.Producer = KafkaProducer()
		}
		builder, next := NewBuilder(o), uint64(0)
		var want, got []uint64
		for _, gap := range rapid.SliceOfN(rapid.SampledFrom([]uint64{0, 0, 1, 200, 1 << 24}), 1, 20).Draw(t, "gaps") {
			if next += builder.Skip(gap); gap == 0 {
				want, next = append(want, next), next+1
				if err := builder.Add(&Record{Sequence: uint64(len(want)), Value: make([]byte, 123)}); err != nil {
					t.Fatal(err)
				}
			}
		}
		b := builder.Finish()
		h, err := Validate(b, Limits{Thinned: true, Each: func(v *View) { got = append(got, uint64(v.Offset)) }})
		if err != nil || uint64(h.Count) != next || !slices.Equal(got, want) || builder.Finish() != nil {
			t.Fatalf("got %v of %d offsets, want %v of %d: %v", got, h.Count, want, next, err)
		}
		if _, err := Validate(b, Limits{KafkaForm: true}); errors.Is(err, ErrVersion) != (next > uint64(len(want))) || InKafkaForm(b) {
			t.Fatalf("from an ordinary producer: %v", err)
		}
		checkOffsets(t, thinChecked(t, b, func(i int) bool { return i%3 > 0 }))
	})
	full := NewBuilder(Options{})
	if n := full.Skip(1 << 40); n != MaxHole || !errors.Is(full.Add(&Record{}), ErrFull) || !bytes.Equal(full.Finish(), Hole(Data, MaxHole)) {
		t.Errorf("a batch of %d offsets is not a full hole", n)
	}
}

// kafkaFormOf returns a batch in the Kafka form whose records have the given values and 8-byte keys.
func kafkaFormOf(t testing.TB, codec kafkarecords.Codec, values [][]byte) []byte {
	var meter KafkaMeter
	var section []byte
	for i, value := range values {
		key := binary.BigEndian.AppendUint64(nil, uint64(i))
		body := slices.Concat(binary.AppendVarint([]byte{0, 0}, int64(i)), []byte{16}, key, binary.AppendVarint(nil, int64(len(value))), value, []byte{0})
		section = append(binary.AppendVarint(section, int64(len(body))), body...)
		if !meter.Add(&Record{Key: key, Value: value, Time: t0}) {
			t.Fatalf("record %d does not fit", i)
		}
	}
	data, err := codec.Compress(section)
	if err != nil {
		t.Fatal(err)
	}
	return meter.Finish(&KafkaSection{Codec: codec, Size: len(section), BaseMillis: kafkaBase, HighestMillis: kafkaBase, Data: data})
}

func TestThinningFallsBackWhenKafkaFormDoesNotFit(t *testing.T) {
	// The section is larger than the native encoding. Storing it as it is stands for a
	// codec that does worse than the producer's.
	values, random := make([][]byte, MaxRecords), rand.NewChaCha8([32]byte{})
	for i := range values {
		values[i] = make([]byte, 497)
		_, _ = random.Read(values[i][:8])
	}
	b := kafkaFormOf(t, kafkarecords.Snappy, values)
	var th Thinner
	h, kept, err := th.walk(b, func(e *Entry) bool { return e.Index > 0 })
	if err != nil {
		t.Fatal(err)
	}
	h.HasProducer = false
	h.thin(kept)
	out, err := th.finishKafka(h, KafkaSection{Codec: kafkarecords.None, BaseMillis: kafkaBase})
	if err != nil || InKafkaForm(out) || !reflect.DeepEqual(viewsOf(t, out), viewsOf(t, b, 1)) {
		t.Errorf("the survivors are not in the native encoding: %v", err)
	}
}

func thinnedGoldens(t testing.TB) map[string][]byte {
	hole := Hole(Control, MaxHole)
	goldenStamp.Apply(hole)
	return map[string][]byte{
		"hole":           hole,
		"thinned":        thinChecked(t, golden(t, "producer"), func(i int) bool { return i == 1 || i == 3 || i == 4 }),
		"thinned-snappy": thinChecked(t, kafkaGolden(t, kafkarecords.Snappy), func(i int) bool { return i == 1 }),
	}
}

func TestThinnedBatchesMatchGoldenFiles(t *testing.T) {
	for name, b := range thinnedGoldens(t) {
		file := "testdata/v2-" + name + ".batch"
		want, err := os.ReadFile(file)
		if err != nil && *addGolden {
			want, err = b, os.WriteFile(file, b, 0o644)
		}
		if err != nil || !bytes.Equal(b, want) || bytes.Contains(b, []byte("M 7.8")) {
			t.Errorf("%s: got %q, want %q: %v", name, b, want, err)
		}
		b[len(b)-1] ^= 1
		if err := new(Thinner).Scan(b, func(*Entry) {}); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s with a flipped bit: %v", name, err)
		}
	}
}

// FuzzThin checks that no input makes a Thinner panic, and that the survivors of a readable batch read as before.
func FuzzThin(f *testing.F) {
	for _, b := range thinnedGoldens(f) {
		f.Add(b, uint8(0x12))
	}
	f.Add(golden(f, "s2"), uint8(5))
	f.Add(brokerTimeGolden(f), uint8(1))
	f.Add(kafkaGolden(f, kafkarecords.LZ4), uint8(5))
	f.Fuzz(func(t *testing.T, b []byte, mask uint8) {
		if len(b) < HeaderSize {
			return
		}
		binary.LittleEndian.PutUint32(b[atSize:], uint32(len(b)))
		keep := func(i int) bool { return mask>>(i%8)&1 != 0 }
		_, _, _ = new(Thinner).Thin(reseal(b), func(e *Entry) bool { return keep(e.Index) })
		if _, err := Validate(b, Limits{KafkaForm: true, Thinned: true}); err == nil {
			thinChecked(t, b, keep)
		}
	})
}

func BenchmarkThin(b *testing.B) {
	var values [][]byte
	for _, r := range benchRecords(S2) {
		values = append(values, r.Value)
	}
	names := append([]string{"plain"}, kafkaGoldens...)
	for codec, name := range names {
		stored := benchBatch(None)
		if codec > 0 {
			stored = kafkaFormOf(b, kafkarecords.Codec(codec), values)
		}
		b.Run(name, func(b *testing.B) {
			var th Thinner
			b.ReportAllocs()
			for b.Loop() {
				if _, _, err := th.Thin(stored, func(e *Entry) bool { return e.Index%100 == 0 }); err != nil {
					b.Fatal(err)
				}
			}
			perRecord(b, len(values))
		})
	}
}
