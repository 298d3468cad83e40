package kafkabatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/kafkarecords"
	"github.com/quirelog/quire/record"
)

const testTime = 1_700_000_000_000

func encodeRecords(records []kmsg.Record) (raw []byte) {
	for i, r := range records {
		r.OffsetDelta = int32(i)
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		raw = r.AppendTo(raw)
	}
	return raw
}

func encodeBatch(c kafkarecords.Codec, count int, payload []byte) []byte {
	b := (&kmsg.RecordBatch{
		Length: int32(headerBytes - atLeaderEpoch + len(payload)), Magic: magic, Attributes: int16(c), LastOffsetDelta: int32(count - 1),
		FirstTimestamp: testTime, NumRecords: int32(count), Records: payload,
	}).AppendTo(nil)
	bigEndian.PutUint32(b[atChecksum:], crc32.Checksum(b[atAttributes:], castagnoli))
	return b
}

// decodeRecords decodes uncompressed records with another implementation. It keeps only what a consumer sees, and returns
// nil if that implementation rejects them.
func decodeRecords(raw []byte, baseTime int64) (records []kmsg.Record) {
	for len(raw) > 0 {
		var r kmsg.Record
		if r.ReadFrom(raw) != nil {
			return nil
		}
		size, n := binary.Varint(raw)
		raw = raw[n+int(size):]
		records = append(records, kmsg.Record{TimestampDelta64: baseTime + r.TimestampDelta64, Key: r.Key, Value: r.Value, Headers: append([]kmsg.Header{}, r.Headers...)})
	}
	return records
}

// fetchAll returns the records of stored batches as a consumer gets them.
func fetchAll(t *testing.T, pieces [][]byte, skip int) (records []kmsg.Record) {
	t.Helper()
	for _, piece := range pieces {
		if _, err := batch.Validate(piece, batch.Limits{MaxValue: record.MaxValueBound, LargeHeaders: true, KafkaForm: true}); err != nil {
			t.Fatal(err)
		}
		s := Slice{Batch: piece, Skip: skip, Offset: 40, Trimmed: skip > 0}
		out, stored, err := s.Append(nil, math.MaxInt)
		out = append(out, stored...)
		h, _ := batch.ParseHeader(piece)
		if exact := h.Compression == batch.None || h.Compression == batch.KafkaForm && skip == 0; err != nil || exact && len(out) != s.Size(&h) {
			t.Fatalf("%d bytes, want %d: %v", len(out), s.Size(&h), err)
		}
		b, err := Parse(out)
		if err != nil || bigEndian.Uint64(out) != 40 {
			t.Fatalf("header %x: %v", out[:headerBytes], err)
		}
		raw, portable, err := b.codec.DecompressPortable(b.payload, make([]byte, maxSectionBytes(&h)))
		if err != nil || !portable {
			t.Fatalf("the fetched batch is not portable: %v", err)
		}
		records = append(records, decodeRecords(raw, b.baseTime)...)
	}
	return records
}

func convert(encoded []byte, buffer []byte) ([][]byte, error) {
	b, err := Parse(encoded)
	if err != nil {
		return nil, err
	}
	return b.Convert(buffer, 0)
}

var compressors = []struct {
	name     string
	codec    kafkarecords.Codec
	compress func([]byte) []byte
}{
	{"none", kafkarecords.None, slices.Clone[[]byte]},
	{"gzip", kafkarecords.Gzip, func(raw []byte) []byte {
		var b bytes.Buffer
		w, _ := gzip.NewWriterLevel(&b, gzip.BestSpeed)
		_, _ = w.Write(raw)
		_ = w.Close()
		return b.Bytes()
	}},
	{"snappy", kafkarecords.Snappy, func(raw []byte) []byte { return s2.EncodeSnappy(nil, raw) }},
	{"xerial", kafkarecords.Snappy, func(raw []byte) []byte {
		b := []byte("\x82SNAPPY\x00\x00\x00\x00\x01\x00\x00\x00\x01")
		for chunk := range slices.Chunk(raw, 32<<10) {
			block := s2.EncodeSnappy(nil, chunk)
			b = append(bigEndian.AppendUint32(b, uint32(len(block))), block...)
		}
		return b
	}},
	{"lz4", kafkarecords.LZ4, func(raw []byte) []byte {
		var b bytes.Buffer
		w := lz4.NewWriter(&b)
		_, _ = w.Write(raw)
		_ = w.Close()
		return b.Bytes()
	}},
	{"zstd", kafkarecords.Zstd, func(raw []byte) []byte {
		var b bytes.Buffer
		w, _ := zstd.NewWriter(&b, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))
		_, _ = w.Write(raw) // as a stream, without the content's size
		_ = w.Close()
		return b.Bytes()
	}},
}

var oddRecords = []kmsg.Record{
	{},
	{Key: []byte("tombstone"), TimestampDelta64: -testTime - 1},
	{Key: []byte{}, Value: []byte{}, TimestampDelta64: 1 << 40},
	{Headers: []kmsg.Header{{Key: "a"}, {Key: "", Value: []byte{}}, {Key: "a"}}},
	{Value: []byte{}, Headers: []kmsg.Header{{Key: NullsHeader, Value: []byte("value")}}},
}

func TestEveryCodecKeepsRecordsAndNeedsOnlyTheirSize(t *testing.T) {
	records := append(slices.Clone(oddRecords), kmsg.Record{Value: bytes.Repeat([]byte("value"), 60_000)})
	raw := encodeRecords(records)
	want := decodeRecords(raw, testTime)
	for _, c := range compressors {
		encoded := encodeBatch(c.codec, len(records), c.compress(raw))
		pieces, err := convert(encoded, make([]byte, len(raw)))
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		if got := fetchAll(t, pieces, 0); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", c.name, got[:len(oddRecords)], want[:len(oddRecords)])
		}
		if got := fetchAll(t, pieces, 2); !reflect.DeepEqual(got, want[2:]) {
			t.Errorf("%s: skipping two records left %d", c.name, len(got))
		}
		if compressed := len(pieces[0]) < len(raw)/2; compressed != (c.codec != kafkarecords.None) {
			t.Errorf("%s: %d bytes are stored as %d", c.name, len(raw), len(pieces[0]))
		}
		if _, err := convert(encoded, make([]byte, len(raw)-1)); c.codec != kafkarecords.None && !errors.Is(err, ErrShortBuffer) {
			t.Errorf("%s with a short buffer: %v", c.name, err)
		}
	}
}

func TestShortBufferIsNotMistakenForCorruption(t *testing.T) {
	raw := encodeRecords(slices.Repeat([]kmsg.Record{{Value: bytes.Repeat([]byte("x"), 200)}}, 1000))
	for _, c := range compressors[1:] {
		encoded := encodeBatch(c.codec, 1000, c.compress(raw))
		for size := 0; size < len(raw); size += 16 << 10 {
			if _, err := convert(encoded, make([]byte, size)); !errors.Is(err, ErrShortBuffer) {
				t.Errorf("%s into %d bytes: %v", c.name, size, err)
			}
		}
	}
}

func TestBatchThatExpandsBeyondLimitIsRejected(t *testing.T) {
	raw, buffer := encodeRecords([]kmsg.Record{{Value: make([]byte, MaxBytes)}}), make([]byte, MaxBytes)
	for _, c := range compressors {
		if _, err := convert(encodeBatch(c.codec, 1, c.compress(raw)), buffer); !errors.Is(err, ErrTooLarge) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

func TestNativeReaderSeesTombstonesAndListOfNulls(t *testing.T) {
	pieces, err := convert(encodeBatch(kafkarecords.None, len(oddRecords), encodeRecords(oddRecords)), nil)
	var r batch.Reader
	if err := errors.Join(err, r.Reset(pieces[0])); err != nil {
		t.Fatal(err)
	}
	var got []string
	for r.Next() {
		switch rec := r.Record().ToRecord(); {
		case rec.Deleted:
			got = append(got, "deleted")
		case len(rec.Headers) > 0:
			last := rec.Headers[len(rec.Headers)-1]
			got = append(got, last.Key+"="+string(last.Value))
		}
	}
	if want := []string{"quire-kafka-nulls=value", "deleted", "quire-kafka-nulls=value,0,2", "quire-kafka-nulls="}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzConvert(f *testing.F) {
	for _, c := range compressors {
		f.Add(uint8(c.codec), uint16(len(oddRecords)), c.compress(encodeRecords(oddRecords)))
	}
	buffer := make([]byte, 1<<20)
	f.Fuzz(func(t *testing.T, c uint8, count uint16, payload []byte) {
		_, _ = Parse(payload)
		codec := kafkarecords.Codec(c & attributeCodec)
		encoded := encodeBatch(codec, int(count), payload)
		pieces, err := convert(encoded, buffer)
		if err != nil {
			return
		}
		got := fetchAll(t, pieces, 0)
		if len(got) != int(count) {
			t.Fatalf("got %d records, want %d", len(got), count)
		}
		kept := convertKept(t, encoded, buffer)
		if same := fetchAll(t, kept, 0); !reflect.DeepEqual(same, got) || !reflect.DeepEqual(readAll(t, kept), readAll(t, pieces)) {
			t.Errorf("the Kafka form has %+v, want %+v", same, got)
		}
		raw, _ := codec.Decompress(payload, buffer)
		// Convert also accepts varints that are longer than necessary.
		if want := decodeRecords(raw, testTime); want != nil && !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

func BenchmarkConversion(b *testing.B) {
	records := slices.Repeat([]kmsg.Record{{Key: []byte("key"), Value: make([]byte, 256), Headers: []kmsg.Header{{Key: "trace", Value: []byte("id")}}}}, 3000)
	encoded := encodeBatch(kafkarecords.None, len(records), encodeRecords(records))
	pieces, err := convert(encoded, nil)
	if err != nil {
		b.Fatal(err)
	}
	b.Run("Convert", func(b *testing.B) {
		b.SetBytes(int64(len(encoded)))
		for b.Loop() {
			_, _ = convert(encoded, nil)
		}
	})
	b.Run("Append", func(b *testing.B) {
		b.SetBytes(int64(len(encoded)))
		for out := []byte(nil); b.Loop(); {
			out, _, _ = (&Slice{Batch: pieces[0]}).Append(out[:0], math.MaxInt)
		}
	})
}
