//go:build oracle

package kafkaoracle

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"

	"github.com/klauspost/compress/snappy/xerial"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file builds batches with franz-go, so that it shares no code with the broker's conversion.

// codec is a compression, with its number in a batch's attributes.
type codec struct {
	name     string
	number   int16
	compress func([]byte) []byte
}

var (
	uncompressed = codec{"none", 0, bytes.Clone}
	gzipCodec    = codec{"gzip", 1, compressWith(kgo.GzipCompression())}
	zstdCodec    = codec{"zstd", 4, compressWith(kgo.ZstdCompression())}
	codecs       = []codec{
		uncompressed, gzipCodec, zstdCodec,
		{"snappy", 2, compressWith(kgo.SnappyCompression())},
		{"Java's snappy", 2, func(b []byte) []byte { return xerial.Encode(nil, b) }},
		{"lz4", 3, compressWith(kgo.Lz4Compression())},
	}
)

func compressWith(c kgo.CompressionCodec) func([]byte) []byte {
	compressor, _ := kgo.DefaultCompressor(c) // fails only for an unknown codec
	return func(b []byte) []byte {
		out, _ := compressor.Compress(new(bytes.Buffer), b)
		return out
	}
}

// message is a record with its time in milliseconds.
type message struct {
	time       int64
	key, value []byte
	headers    []kmsg.Header
}

// batch is a producer's batch.
type batch struct {
	kmsg.RecordBatch
	description string
	// producer is an index of side.producerIDs, or -1 if the batch is not idempotent.
	producer int
	// damage, if not nil, changes the encoded batch.
	damage func([]byte) []byte
}

func newBatch(c codec, messages ...message) batch {
	return newBatchOfRecords(c, messages, func(*kmsg.Record) {})
}

// newBatchOfRecords is like newBatch, but lets change alter each record before it is encoded.
func newBatchOfRecords(c codec, messages []message, change func(*kmsg.Record)) batch {
	b := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, Attributes: c.number, NumRecords: int32(len(messages)), LastOffsetDelta: int32(len(messages) - 1),
		FirstTimestamp: messages[0].time, MaxTimestamp: messages[0].time, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1,
	}
	var raw, body []byte
	for i, m := range messages {
		rec := kmsg.Record{TimestampDelta64: m.time - b.FirstTimestamp, OffsetDelta: int32(i), Key: m.key, Value: m.value, Headers: m.headers}
		change(&rec)
		body = rec.AppendTo(body[:0])
		raw = append(binary.AppendVarint(raw, int64(len(body)-1)), body[1:]...) // replaces a length of 0
		b.MaxTimestamp = max(b.MaxTimestamp, m.time)
	}
	b.Records = c.compress(raw)
	return batch{RecordBatch: b, producer: -1, description: fmt.Sprintf("%d records of %d bytes, %s", len(messages), len(raw), c.name)}
}

// The positions of fields in an encoded batch.
const (
	atLength, afterLength     = 8, 12
	atMagic                   = 16
	atChecksum, afterChecksum = 17, 21
	batchHeaderBytes          = 61
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (b batch) encode(s *side) []byte {
	if b.producer >= 0 {
		b.ProducerID = s.producerIDs[b.producer]
	}
	out := b.AppendTo(nil)
	binary.BigEndian.PutUint32(out[atLength:], uint32(len(out)-afterLength))
	binary.BigEndian.PutUint32(out[atChecksum:], crc32.Checksum(out[afterChecksum:], castagnoli))
	if b.damage != nil {
		return b.damage(out)
	}
	return out
}

// noise returns bytes that do not compress.
func (r *run) noise(n int) []byte {
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], r.Uint64())
	b := make([]byte, n)
	_, _ = rand.NewChaCha8(seed).Read(b) // never fails
	return b
}

// text returns bytes that compress like an application's log.
func (r *run) text(n int) []byte {
	b := make([]byte, 0, n+100)
	for len(b) < n {
		b = fmt.Appendf(b, `{"level":"info","service":"checkout","host":"web-%d","status":200,"region":"eu-west-1"}`, r.IntN(12))
	}
	return b[:n]
}

// field returns a key or value that may be null or empty.
func (r *run) field(maxBytes int) []byte {
	switch r.IntN(8) {
	case 0:
		return nil
	case 1:
		return []byte{}
	case 2:
		return r.noise(r.between(1, maxBytes))
	}
	return r.text(r.between(1, maxBytes))
}

// randomBatch returns a valid batch of up to about 500 kB, whose times are out of order.
func (r *run) randomBatch(c codec) batch {
	shape := pick(r, [2]int{1, 100}, [2]int{5, 100}, [2]int{5, 100}, [2]int{300, 200}, [2]int{10, 5_000}, [2]int{3, 150_000})
	messages := make([]message, r.between(1, shape[0]))
	for i := range messages {
		m := &messages[i]
		m.time, m.key, m.value = r.randomTime(), r.field(20), r.field(shape[1])
		for range pick(r, 0, 0, 1, 3) {
			// Quire itself uses the last two names.
			m.headers = append(m.headers, kmsg.Header{Key: pick(r, "trace", "trace", "", "größe", "quire-kafka-nulls", "quire-message-id"), Value: r.field(30)})
		}
	}
	return newBatch(c, messages...)
}

// randomTime returns a time within a minute of the run's start. There are few enough for some to be equal.
func (r *run) randomTime() int64 { return r.start + int64(r.between(-600, 600))*100 }
