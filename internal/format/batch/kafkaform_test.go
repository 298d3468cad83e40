package batch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"testing"

	"github.com/quirelog/quire/internal/format/kafkarecords"
	"github.com/quirelog/quire/record"
)

const kafkaBase = int64(t0 / 1000)

// kafkaRecords is a section with a value, a tombstone that is 5 ms later, and a record with two nulls that is 1 ms earlier.
const kafkaRecords = "\x1a\x00\x00\x00\x04us\x0aM 7.8\x00" + "\x10\x00\x0a\x02\x04ci\x01\x00" + "\x12\x00\x01\x04\x01\x01\x02\x02h\x01"

// kafkaBuilder returns a Builder that holds the native form of kafkaRecords.
func kafkaBuilder(t testing.TB) *Builder {
	b := NewBuilder(Options{Producer: KafkaProducer()})
	for _, r := range []Record{
		{Sequence: 1, Key: []byte("us"), Value: []byte("M 7.8"), Time: t0},
		{Sequence: 2, Kind: Tombstone, Key: []byte("ci"), Time: t0 + 5000},
		{Sequence: 3, Time: t0 - 1000, Headers: []record.Header{{Key: "h"}, {Key: kafkarecords.NullsHeader, Value: []byte("value,0")}}},
	} {
		if err := b.Add(&r); err != nil {
			t.Fatal(err)
		}
	}
	return b
}

var kafkaGoldens = []string{"gzip", "snappy", "lz4", "zstd"}

func kafkaGolden(t testing.TB, codec kafkarecords.Codec) []byte {
	t.Helper()
	file := "testdata/v2-" + kafkaGoldens[codec-1] + ".batch"
	b, err := os.ReadFile(file)
	if err != nil && *addGolden {
		s := KafkaSection{Codec: codec, Size: len(kafkaRecords), BaseMillis: kafkaBase, HighestMillis: kafkaBase + 5}
		s.Data, err = codec.Compress([]byte(kafkaRecords))
		b = kafkaBuilder(t).Finish()
		h, _ := ParseHeader(b)
		b = ToKafkaForm(b, &h, &s)
		goldenStamp.Apply(b)
		err = errors.Join(err, os.WriteFile(file, b, 0o644))
	}
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestGoldenKafkaFormEqualsNativeBatch(t *testing.T) {
	want := kafkaBuilder(t).Finish()
	goldenStamp.Apply(want)
	for codec := kafkarecords.Gzip; codec <= kafkarecords.Zstd; codec++ {
		b := kafkaGolden(t, codec)
		h, err := Validate(b, Limits{KafkaForm: true})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := ToNative(nil, b, None); err != nil || !bytes.Equal(got, want) {
			t.Errorf("codec %d: got %x, want %x: %v", codec, got, want, err)
		}
		if s, _ := KafkaSectionOf(b, &h); !bytes.Equal(ToKafkaForm(want, &h, &s), b) {
			t.Errorf("codec %d is encoded differently", codec)
		}
		if _, err := Validate(b, Limits{}); !errors.Is(err, ErrVersion) {
			t.Errorf("codec %d from a native producer: %v", codec, err)
		}
		picked := make([]Picked, 1)
		if _, err := Pick(b, 1, 2, Budget{9, MaxSize}, picked, func(*View) int { return 0 }); err != nil || picked[0].Count != 2 || picked[0].Batch[atVersion] != Version {
			t.Errorf("codec %d: picked %x: %v", codec, picked[0].Batch, err)
		}
	}
}

func TestKafkaFormMustMatchItsHeader(t *testing.T) {
	for name, at := range map[string]int{
		"count": atCount, "raw size": atRawSize, "codec": headroom + atKafkaCodec, "size": headroom + atKafkaSize,
		"base time": headroom + atKafkaBase, "highest time": headroom + atKafkaHighest,
	} {
		for _, change := range []int32{-1, 1, 1 << 22} {
			b := kafkaGolden(t, kafkarecords.Zstd)
			binary.LittleEndian.PutUint32(b[at:], binary.LittleEndian.Uint32(b[at:])+uint32(change))
			reseal(b)
			if _, err := Validate(b, Limits{KafkaForm: true}); !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrTooLarge) {
				t.Errorf("%s %+d: %v", name, change, err)
			}
		}
	}
}

// FuzzKafkaForm checks that a batch that passes Validate can be given to native readers.
func FuzzKafkaForm(f *testing.F) {
	for codec := kafkarecords.Gzip; codec <= kafkarecords.Zstd; codec++ {
		f.Add(kafkaGolden(f, codec))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) < HeaderSize {
			return
		}
		binary.LittleEndian.PutUint32(b[atSize:], uint32(len(b)))
		reseal(b)
		h, err := Validate(b, Limits{KafkaForm: true})
		if err != nil || h.Compression != KafkaForm {
			return
		}
		native, err := ToNative(nil, b, S2)
		if err == nil {
			_, err = Validate(native, Limits{})
		}
		if err != nil {
			t.Fatal(err)
		}
	})
}
