package kafkabatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/kafkarecords"
	"github.com/quirelog/quire/record"
)

// convertKept converts a valid batch as a cluster with all features does.
func convertKept(t testing.TB, encoded, buffer []byte) [][]byte {
	t.Helper()
	b, err := Parse(encoded)
	if err != nil {
		t.Fatal(err)
	}
	b.KeepForm, b.LargeHeaders = true, true
	pieces, err := b.Convert(buffer, record.MaxValueBound)
	if err != nil {
		t.Fatal(err)
	}
	return pieces
}

// readAll returns the records of each piece as a native reader sees them.
func readAll(t *testing.T, pieces [][]byte) [][]record.Record {
	t.Helper()
	all := make([][]record.Record, len(pieces))
	var r batch.Reader
	for i, piece := range pieces {
		for _ = r.Reset(piece); r.Next(); {
			all[i] = append(all[i], r.Record().ToRecord())
		}
		if r.Err() != nil {
			t.Fatal(r.Err())
		}
	}
	return all
}

func events(n int) (records []kmsg.Record) {
	for i := range n {
		records = append(records, kmsg.Record{TimestampDelta64: int64(i % 7), Value: fmt.Appendf(nil, `{"event":"order-placed","n":%d}`, i)})
	}
	return records
}

func fetchSlice(t *testing.T, s Slice) (b Batch, baseOffset int64) {
	t.Helper()
	out, stored, err := s.Append(nil, math.MaxInt)
	out = append(out, stored...)
	if err == nil {
		b, err = Parse(out)
	}
	if err != nil {
		t.Fatal(err)
	}
	return b, int64(bigEndian.Uint64(out))
}

func TestCompressedBatchIsFetchedAsItWasSent(t *testing.T) {
	records := append(slices.Clone(oddRecords), events(10_000)...)
	raw := encodeRecords(records)
	buffer := make([]byte, len(raw))
	for _, c := range compressors[1:] {
		payload := c.compress(raw)
		encoded := encodeBatch(c.codec, len(records), payload)
		kept := convertKept(t, encoded, buffer)
		for sequence := range uint32(2) {
			if err := new(batch.KafkaMark{ID: batch.ProducerID{1}, Sequence: sequence}.Producer()).Rewrite(kept[0]); err != nil {
				t.Fatal(err)
			}
		}
		if len(kept) != 1 || len(kept[0]) > len(payload)+200 {
			t.Errorf("%s: %d bytes are stored as %d pieces, the first of %d bytes", c.name, len(payload), len(kept), len(kept[0]))
		}
		if got, base := fetchSlice(t, Slice{Batch: kept[0], Skip: 3, Offset: 43}); got.codec != c.codec || !bytes.Equal(got.payload, payload) || base != 40 {
			t.Errorf("%s: fetched %d bytes with codec %d at offset %d", c.name, len(got.payload), got.codec, base)
		}
		old, err := convert(encoded, buffer)
		if err != nil || !reflect.DeepEqual(readAll(t, kept), readAll(t, old)) {
			t.Errorf("%s: native readers see other records in the Kafka form: %v", c.name, err)
		}
		// The producer's header claims a highest time of 0.
		h, _ := batch.ParseHeader(kept[0])
		if got, ok := batch.HighestTime(kept[0], &h); !ok || got != (testTime+1<<40)*1000 {
			t.Errorf("%s: highest time %d, %v", c.name, got, ok)
		}
	}
}

func TestTrimmedRecordsOfKafkaFormAreNotSent(t *testing.T) {
	raw := encodeRecords(events(100))
	for _, c := range compressors[1:] {
		kept := convertKept(t, encodeBatch(c.codec, 100, c.compress(raw)), make([]byte, len(raw)))
		if got, base := fetchSlice(t, Slice{Batch: kept[0], Skip: 3, Offset: 43, Trimmed: true}); got.codec != c.codec || got.count != 97 || base != 43 {
			t.Errorf("%s: fetched %d records with codec %d at offset %d", c.name, got.count, got.codec, base)
		}
		if got := fetchAll(t, kept, 3); !reflect.DeepEqual(got, decodeRecords(raw, testTime)[3:]) {
			t.Errorf("%s: got %+v", c.name, got)
		}
		want := c.codec
		if want == kafkarecords.Zstd {
			want = kafkarecords.None
		}
		if got, _ := fetchSlice(t, Slice{Batch: kept[0], NoZstd: true}); got.codec != want || got.count != 100 {
			t.Errorf("%s: a consumer without zstd gets %d records with codec %d", c.name, got.count, got.codec)
		}
	}
}

func TestOddBatchIsCompressedAgainWithItsCodec(t *testing.T) {
	records := append(events(50), kmsg.Record{Value: bytes.Repeat([]byte("ab"), 50_000)})
	raw := encodeRecords(records)
	want := decodeRecords(raw, testTime)
	overlong := slices.Concat([]byte{raw[0] | 0x80, 0}, raw[1:])
	repeated := slices.Concat(encodeRecords(records[:20]), encodeRecords(records[20:])) // the offset deltas start again
	for _, c := range compressors[1:] {
		odd := map[string][]byte{"overlong varint": c.compress(overlong), "wrong offsets": c.compress(repeated)}
		switch c.name {
		case "snappy":
			odd["S2"] = s2.Encode(nil, raw)
		case "xerial":
			odd["version 0"] = c.compress(raw)
			binary.BigEndian.PutUint32(odd["version 0"][8:], 0)
		default:
			odd["two streams"] = slices.Concat(c.compress(raw[:500]), c.compress(raw[500:]))
		}
		for name, payload := range odd {
			kept := convertKept(t, encodeBatch(c.codec, len(records), payload), make([]byte, 2*len(raw)))
			if got, _ := fetchSlice(t, Slice{Batch: kept[0]}); got.codec != c.codec || bytes.Equal(got.payload, payload) {
				t.Errorf("%s with %s: fetched with codec %d, or as it was sent", c.name, name, got.codec)
			}
			if !reflect.DeepEqual(fetchAll(t, kept, 0), want) {
				t.Errorf("%s with %s: the records have changed", c.name, name)
			}
		}
	}
}

// A retry is recognized by the sequence number and the count of each piece.
func TestLargeBatchKeepsCodecAndIsCutAlikeInBothForms(t *testing.T) {
	records := append(events(batch.MaxRecords+1), slices.Repeat([]kmsg.Record{{Value: make([]byte, 100_000)}}, 140)...)
	raw, buffer := encodeRecords(records), make([]byte, MaxBytes)
	for _, c := range compressors[1:] {
		if c.name == "snappy" {
			continue // one block cannot be decompressed in parts
		}
		payload := c.compress(raw)
		encoded := encodeBatch(c.codec, len(records), payload)
		kept, stored := convertKept(t, encoded, buffer), 0
		for _, piece := range kept {
			if got, _ := fetchSlice(t, Slice{Batch: piece}); got.codec != c.codec {
				t.Errorf("%s: a piece has codec %d", c.name, got.codec)
			}
			stored += len(piece)
		}
		if len(kept) != 3 || stored > 2*len(payload) {
			t.Errorf("%s: %d bytes are stored as %d in %d pieces", c.name, len(payload), stored, len(kept))
		}
		old, err := convert(encoded, buffer)
		if err != nil || !reflect.DeepEqual(readAll(t, kept), readAll(t, old)) {
			t.Errorf("%s: the pieces differ between the forms: %v", c.name, err)
		}
	}
}

func TestDecompressionEndsAtItsLimit(t *testing.T) {
	one := encodeRecords([]kmsg.Record{{Value: make([]byte, 1<<20)}})
	frame, err := kafkarecords.Zstd.Compress(one)
	if err != nil {
		t.Fatal(err)
	}
	const count = 10_000
	if _, err := convert(encodeBatch(kafkarecords.Zstd, count, bytes.Repeat(frame, count)), make([]byte, MaxBytes)); !errors.Is(err, ErrTooLarge) {
		t.Errorf("got %v, want %v", err, ErrTooLarge)
	}
}

func TestHeaderLimitDependsOnClusterAndValue(t *testing.T) {
	for _, c := range []struct {
		large          bool
		headers, value int
		want           error
	}{
		{false, record.MaxHeaderBytes, 1, nil},
		{false, record.MaxHeaderBytes + 1, 1, ErrInvalid},
		{true, record.MaxKafkaHeaderBytes, 1, nil},
		{true, record.MaxKafkaHeaderBytes + 1, 1, ErrInvalid},
		{true, record.MaxHeaderBytes, record.MaxValueBound, nil},
		{true, record.MaxHeaderBytes + 1, record.MaxValueBound, ErrInvalid},
	} {
		r := kmsg.Record{Value: make([]byte, c.value), Headers: []kmsg.Header{{Key: "h", Value: make([]byte, c.headers-1)}}}
		b, err := Parse(encodeBatch(kafkarecords.None, 1, encodeRecords([]kmsg.Record{r})))
		if b.LargeHeaders = c.large; err == nil {
			_, err = b.Convert(nil, record.MaxValueBound)
		}
		if !errors.Is(err, c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestCompressUsesKafkaFormOnlyIfExact(t *testing.T) {
	at := time.UnixMilli(testTime)
	for name, r := range map[string]record.Record{
		"":             {Key: []byte("k"), Deleted: true, Time: at},
		"microseconds": {Value: []byte("v"), Time: at.Add(time.Microsecond)},
		"expiry":       {Value: []byte("v"), Time: at, Expires: at.Add(time.Hour)},
	} {
		b := batch.NewBuilder(batch.Options{Producer: batch.KafkaProducer()})
		if err := b.AddSequenced(&r, 1); err != nil {
			t.Fatal(err)
		}
		if got, err := Compress(b.Finish(), kafkarecords.LZ4); err != nil || batch.InKafkaForm(got) != (name == "") {
			t.Errorf("%q: got %x, %v", name, got, err)
		}
	}
}

// BenchmarkNativeRead measures the broker's work for a native reader of a compressed batch.
func BenchmarkNativeRead(b *testing.B) {
	raw := encodeRecords(events(10_000))
	for _, c := range compressors[1:] {
		kept := convertKept(b, encodeBatch(c.codec, 10_000, c.compress(raw)), make([]byte, len(raw)))
		for name, compression := range map[string]batch.Compression{"local": batch.None, "remote": batch.S2} {
			b.Run(c.name+"/"+name, func(b *testing.B) {
				b.SetBytes(int64(len(raw)))
				for buffer := make([]byte, 2*len(raw)); b.Loop(); {
					if _, err := batch.ToNative(buffer, kept[0], compression); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}

func TestDamageInMemoryFailsConsumersChecksum(t *testing.T) {
	raw := encodeRecords(events(100))
	payload, _ := kafkarecords.LZ4.Compress(raw)
	piece := convertKept(t, encodeBatch(kafkarecords.LZ4, 100, payload), make([]byte, len(raw)))[0]
	for at := range piece {
		piece[at] ^= 1
		if head, stored, err := (&Slice{Batch: piece}).Append(nil, math.MaxInt); err == nil {
			if _, err := Parse(append(head, stored...)); err == nil {
				t.Errorf("a flipped bit in byte %d went unnoticed", at)
			}
		}
		piece[at] ^= 1
	}
}
