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
	// BrokerTime is Header.BrokerTime. All records then have the time BaseMillis, whatever their deltas are.
	BrokerTime bool
	// LastDelta is the offset delta of the last record.
	LastDelta int
	// Data holds the compressed records, whose offset deltas are relative to the batch's Base.
	Data []byte
}

// millisOf returns the time of the section's record in d.
func (s *KafkaSection) millisOf(d *kafkarecords.Decoder) int64 {
	if s.BrokerTime {
		return s.BaseMillis
	}
	return s.BaseMillis + d.TimeDelta
}

// Byte offsets of the fields that precede KafkaSection.Data in the payload.
const (
	atKafkaCodec   = 0
	atKafkaSize    = 4
	atKafkaBase    = 8
	atKafkaHighest = 16
	kafkaPrefix    = 24
	// Only a thinned batch stores KafkaSection.LastDelta.
	atKafkaLast        = 24
	thinnedKafkaPrefix = 28
)

// kafkaDataAt returns the byte offset of KafkaSection.Data within a batch in the Kafka form.
func (h *Header) kafkaDataAt() int {
	if h.Thinned {
		return h.PayloadAt() + thinnedKafkaPrefix
	}
	return h.PayloadAt() + kafkaPrefix
}

// MaxKafkaData is the largest KafkaSection.Data that fits in any batch.
const MaxKafkaData = MaxSize - headroom - thinnedKafkaPrefix

// InKafkaForm reports whether b claims to be a batch in the Kafka form.
func InKafkaForm(b []byte) bool {
	return len(b) > atAttributes && b[atVersion] == KafkaFormVersion && Compression(b[atAttributes]&attrCompression) == KafkaForm
}

// KafkaSectionOf returns the payload of the batch b, which has the header h, without decompressing it or verifying its
// checksum. It reports false if the batch is not in the Kafka form, or if the payload's fields are invalid.
func KafkaSectionOf(b []byte, h *Header) (s KafkaSection, ok bool) {
	if h.Compression != KafkaForm || len(b) <= h.kafkaDataAt() {
		return s, false
	}
	p, le := b[h.PayloadAt():], binary.LittleEndian
	codec, size := le.Uint32(p[atKafkaCodec:]), le.Uint32(p[atKafkaSize:])
	last := h.Count - 1
	if h.Thinned {
		last = le.Uint32(p[atKafkaLast:])
	}
	// Kafka's records have more fields, and a signed length is one byte longer for some sizes from 64 on.
	if codec == 0 || codec > uint32(kafkarecords.Zstd) || size > h.RawSize+h.RawSize/64+32*uint32(h.Records()) || last >= h.Count {
		return s, false
	}
	return KafkaSection{
		Codec: kafkarecords.Codec(codec), Size: int(size), LastDelta: int(last), Data: b[h.kafkaDataAt():], BrokerTime: h.BrokerTime,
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
	atData := h.kafkaDataAt()
	differs := crc32.Checksum(head, castagnoli) ^ crc32.Checksum(b[atAttributes:atData], castagnoli)
	return h.PayloadCRC ^ crcShift(differs, len(b)-atData)
}

// ToKafkaForm returns a copy of a batch with a KafkaMark, in which s replaces the records. The conditions of KafkaMeter.Finish apply.
func ToKafkaForm(b []byte, h *Header, s *KafkaSection) []byte {
	return s.wrap(*h, b[HeaderSize:h.PayloadAt()])
}

func (s *KafkaSection) wrap(h Header, producerFields []byte) []byte {
	var head [headroom + thinnedKafkaPrefix]byte
	copy(head[HeaderSize:], producerFields)
	p, le := head[h.PayloadAt():], binary.LittleEndian
	le.PutUint32(p[atKafkaCodec:], uint32(s.Codec))
	le.PutUint32(p[atKafkaSize:], uint32(s.Size))
	le.PutUint64(p[atKafkaBase:], uint64(s.BaseMillis))
	le.PutUint64(p[atKafkaHighest:], uint64(s.HighestMillis))
	le.PutUint32(p[atKafkaLast:], uint32(s.LastDelta))
	whole := bytes.Join([][]byte{head[:h.kafkaDataAt()], s.Data}, nil) // unlike slices.Concat, Join skips zeroing the memory
	h.Compression = KafkaForm
	h.encode(whole)
	return whole
}

// ToNative returns a batch in the Kafka form in the native encoding, with the same stamp, producer fields and records. The result
// is in buffer if that has enough capacity, which is at most the header's PayloadAt plus RawSize.
func ToNative(buffer, b []byte, c Compression) ([]byte, error) {
	h, err := Check(b)
	if err != nil {
		return nil, err
	}
	t := acquireTranslator()
	defer t.release()
	out := append(slices.Grow(buffer[:0], h.PayloadAt()+int(h.RawSize)), b[:h.PayloadAt()]...)
	if out, err = t.translate(out, b, &h, false); err != nil {
		return nil, err
	}
	var smaller bool
	h.Compression = None
	if t.scratch, smaller = compress(c, t.scratch, out[h.PayloadAt():]); smaller {
		out, h.Compression = append(out[:h.PayloadAt()], t.scratch...), c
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
	s, rest, err := t.open(b, h, strict)
	if err != nil {
		return nil, err
	}
	enc, d, end := encoder{producer: h.HasProducer, baseTime: h.BaseTime}, &t.decoder, len(dst)+int(h.RawSize)
	highest, last := int64(math.MinInt64), int64(-1)
	var r Record
	for i := range h.Records() {
		if rest, err = d.Next(rest); err != nil {
			return nil, fmt.Errorf("%w: Kafka record %d of %d: %w", ErrCorrupt, i+1, h.Records(), err)
		}
		millis := s.millisOf(d)
		r.SetKafka(d, millis)
		enc.gap = uint64(d.OffsetDelta - last - 1)
		size := enc.size(&r)
		if d.OffsetDelta <= last || d.Overlong || !IsKafkaTime(millis) || len(dst)+uvarintLen(uint64(size))+size > end {
			return nil, fmt.Errorf("%w: Kafka record %d of %d does not match the header", ErrCorrupt, i+1, h.Records())
		}
		dst, highest, last = enc.append(dst, &r, size), max(highest, millis), d.OffsetDelta
	}
	if len(rest) > 0 || len(dst) != end || highest != s.HighestMillis || last != int64(s.LastDelta) {
		return nil, fmt.Errorf("%w: the size, the last offset or the highest time of the Kafka records does not match the header", ErrCorrupt)
	}
	return dst, nil
}

// open returns the section of b and its uncompressed records, which are in t.scratch.
func (t *translator) open(b []byte, h *Header, strict bool) (s KafkaSection, records []byte, err error) {
	s, ok := KafkaSectionOf(b, h)
	if !ok {
		return s, nil, fmt.Errorf("%w: invalid fields of the Kafka form", ErrCorrupt)
	}
	if records, err = t.decompress(&s, strict); err != nil {
		return s, nil, fmt.Errorf("%w: decompress Kafka records: %w", ErrCorrupt, err)
	}
	return s, records, nil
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
