package batch

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/kafkarecords"
)

// A batch in the Kafka form holds the compressed records of a Kafka producer as they were sent, so that Kafka consumers get
// the same bytes. Its header describes the native encoding of those records, which a Reader produces when it needs it.

// KafkaSection is the payload of a batch in the Kafka form.
type KafkaSection struct {
	Codec kafkarecords.Codec
	// Size is the uncompressed size of Data.
	Size int
	// BaseMillis is the time to which the records' times are relative, and HighestMillis is the highest of those times.
	BaseMillis, HighestMillis int64
	// Data holds the compressed records, whose offset deltas count from 0.
	Data []byte
}

// Byte offsets of the fields that precede KafkaSection.Data in the payload.
const (
	atKafkaCodec   = 0
	atKafkaSize    = 4
	atKafkaBase    = 8
	atKafkaHighest = 16
	kafkaPrefix    = 24
)

// MaxKafkaData is the largest KafkaSection.Data that fits in a batch.
const MaxKafkaData = MaxSize - headroom - kafkaPrefix

// InKafkaForm reports whether b claims to be a batch in the Kafka form.
func InKafkaForm(b []byte) bool { return len(b) > atVersion && b[atVersion] == KafkaFormVersion }

// KafkaSectionOf returns the payload of the batch b, which has the header h, without decompressing it or verifying its
// checksum. It reports false if the batch is not in the Kafka form, or if the payload's fields are invalid.
func KafkaSectionOf(b []byte, h *Header) (s KafkaSection, ok bool) {
	if h.Compression != KafkaForm || len(b) <= headroom+kafkaPrefix {
		return s, false
	}
	p, le := b[headroom:], binary.LittleEndian
	codec, size := le.Uint32(p[atKafkaCodec:]), le.Uint32(p[atKafkaSize:])
	// Kafka's records have more fields, and a signed length is one byte longer for some sizes from 64 on.
	if codec == 0 || codec > uint32(kafkarecords.Zstd) || size > h.RawSize+h.RawSize/64+32*h.Count {
		return s, false
	}
	return KafkaSection{
		Codec: kafkarecords.Codec(codec), Size: int(size), Data: p[kafkaPrefix:],
		BaseMillis: int64(le.Uint64(p[atKafkaBase:])), HighestMillis: int64(le.Uint64(p[atKafkaHighest:])),
	}, true
}

// HighestTime returns the highest time of the records of a batch in the Kafka form, without decompressing it. b has the
// header h. For any other batch it reports false, and the caller must read the records.
func HighestTime(b []byte, h *Header) (ident.Timestamp, bool) {
	s, ok := KafkaSectionOf(b, h)
	return ident.Timestamp(s.HighestMillis * 1000), ok
}

// KafkaChecksum returns the CRC32C of head followed by the KafkaSection.Data of b, which has the header h. It derives the result from
// the payload checksum without reading the data, so a consumer that verifies it detects any damage since the batch was built.
func KafkaChecksum(head, b []byte, h *Header) uint32 {
	const atData = headroom + kafkaPrefix
	differs := crc32.Checksum(head, castagnoli) ^ crc32.Checksum(b[atAttributes:atData], castagnoli)
	return h.PayloadCRC ^ crcShift(differs, len(b)-atData)
}

// ToKafkaForm returns a copy of a batch with a KafkaMark, in which s replaces the records. The conditions of KafkaMeter.Finish apply.
func ToKafkaForm(b []byte, h *Header, s *KafkaSection) []byte {
	return s.wrap(*h, b[HeaderSize:headroom])
}

func (s *KafkaSection) wrap(h Header, producerFields []byte) []byte {
	var head [headroom + kafkaPrefix]byte
	copy(head[HeaderSize:], producerFields)
	p, le := head[headroom:], binary.LittleEndian
	le.PutUint32(p[atKafkaCodec:], uint32(s.Codec))
	le.PutUint32(p[atKafkaSize:], uint32(s.Size))
	le.PutUint64(p[atKafkaBase:], uint64(s.BaseMillis))
	le.PutUint64(p[atKafkaHighest:], uint64(s.HighestMillis))
	whole := bytes.Join([][]byte{head[:], s.Data}, nil) // unlike slices.Concat, Join skips zeroing the memory
	h.Compression = KafkaForm
	h.encode(whole)
	return whole
}

// ToNative returns a batch in the Kafka form as one of version 1, with the same stamp, producer fields and records. The result
// is in buffer if that has enough capacity, which is at most the header's PayloadAt plus RawSize.
func ToNative(buffer, b []byte, c Compression) ([]byte, error) {
	h, err := Check(b)
	if err != nil {
		return nil, err
	}
	t := acquireTranslator()
	defer t.release()
	out := append(slices.Grow(buffer[:0], headroom+int(h.RawSize)), b[:h.PayloadAt()]...)
	if out, err = t.translate(out, b, &h, false); err != nil {
		return nil, err
	}
	var smaller bool
	h.Compression = None
	if t.scratch, smaller = compress(c, t.scratch, out[headroom:]); smaller {
		out, h.Compression = append(out[:headroom], t.scratch...), c
	}
	h.encode(out)
	return out, nil
}

// translator turns a KafkaSection into the native encoding.
type translator struct {
	decoder kafkarecords.Decoder
	scratch []byte
}

var (
	translators = sync.Pool{New: func() any { return new(translator) }}
	// translating limits the translators in use, and so the memory of their buffers, which no reader has reserved. A holder
	// waits for nothing but a processor.
	translating = make(chan struct{}, 8)
)

func acquireTranslator() *translator {
	translating <- struct{}{}
	return translators.Get().(*translator)
}

func (t *translator) release() {
	t.decoder.Clear()
	translators.Put(t)
	<-translating
}

// translate appends the native encoding of the records of b, which is exactly h.RawSize bytes, to dst. If strict is set, it also
// rejects a section that some Kafka consumers could not read.
func (t *translator) translate(dst, b []byte, h *Header, strict bool) ([]byte, error) {
	s, ok := KafkaSectionOf(b, h)
	if !ok {
		return nil, fmt.Errorf("%w: invalid fields of the Kafka form", ErrCorrupt)
	}
	rest, err := t.decompress(&s, strict)
	if err != nil {
		return nil, fmt.Errorf("%w: decompress Kafka records: %w", ErrCorrupt, err)
	}
	enc, d, end := encoder{producer: true, baseTime: h.BaseTime}, &t.decoder, len(dst)+int(h.RawSize)
	highest := int64(math.MinInt64)
	var r Record
	for i := range int64(h.Count) {
		if rest, err = d.Next(rest); err != nil {
			return nil, fmt.Errorf("%w: Kafka record %d of %d: %w", ErrCorrupt, i+1, h.Count, err)
		}
		millis := s.BaseMillis + d.TimeDelta
		r.SetKafka(d, millis)
		size := enc.size(&r)
		if d.OffsetDelta != i || d.Overlong || !IsKafkaTime(millis) || len(dst)+uvarintLen(uint64(size))+size > end {
			return nil, fmt.Errorf("%w: Kafka record %d of %d does not match the header", ErrCorrupt, i+1, h.Count)
		}
		dst, highest = enc.append(dst, &r, size), max(highest, millis)
	}
	if len(rest) > 0 || len(dst) != end || highest != s.HighestMillis {
		return nil, fmt.Errorf("%w: the size or the highest time of the Kafka records does not match the header", ErrCorrupt)
	}
	return dst, nil
}

func (t *translator) decompress(s *KafkaSection, strict bool) (section []byte, err error) {
	// With room to spare, zstd copies in whole words.
	const slack = 64
	t.scratch = slices.Grow(t.scratch[:0], s.Size+slack)[:s.Size+slack]
	portable := true
	if strict {
		section, portable, err = s.Codec.DecompressPortable(s.Data, t.scratch)
	} else {
		section, err = s.Codec.DecompressStored(s.Data, t.scratch, s.Size)
	}
	if err == nil && (!portable || len(section) != s.Size) {
		err = fmt.Errorf("not one standard stream of %d bytes", s.Size)
	}
	return section, err
}

// IsKafkaTime reports whether a Kafka record may have a time, which is so in the years 0 to 9999.
func IsKafkaTime(millis int64) bool {
	return millis >= firstSecond*1000 && millis <= lastSecond*1000+999
}

// SetKafka sets the kind, key, value, headers and time of r to those of the Kafka record in d, to which it then refers.
func (r *Record) SetKafka(d *kafkarecords.Decoder, millis int64) {
	r.Kind, r.Key, r.Value, r.Headers, r.Time = Value, d.Key, d.Value, d.Headers, ident.Timestamp(millis*1000)
	if d.Tombstone() {
		r.Kind = Tombstone
	}
}
