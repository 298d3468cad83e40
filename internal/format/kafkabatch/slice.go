package kafkabatch

import (
	"fmt"
	"hash/crc32"
	"math"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/kafkarecords"
)

// Slice is a stored data batch, of which a Kafka consumer wants the records after the first Skip offsets.
type Slice struct {
	Batch []byte
	Skip  int
	// Offset is the Kafka offset at Skip, which in a thinned batch may have no record.
	Offset int64
	// Epoch is the leader epoch that the consumer sees, or -1.
	Epoch int32
	// Trimmed is set if the first record has been trimmed. The records before Skip must then not leave the broker.
	Trimmed bool
	// NoZstd is set if the consumer is too old for that codec.
	NoZstd bool
}

// stored returns the section that is sent as it is stored, if there is one. As with Kafka, the consumer itself then drops the
// records before Skip.
func (s *Slice) stored(h *batch.Header) (section batch.KafkaSection, ok bool) {
	section, ok = batch.KafkaSectionOf(s.Batch, h)
	ok = ok && section.LastDelta >= s.Skip // sarama skips an offset after a batch that has nothing new
	return section, ok && !s.Trimmed && s.canRead(section.Codec)
}

func (s *Slice) canRead(c kafkarecords.Codec) bool { return c != kafkarecords.Zstd || !s.NoZstd }

// Size returns the number of bytes that Append yields for the slice, whose batch has the header h. It is exact unless the records
// must be decompressed to be sent. It is then an estimate of their uncompressed size, which is also the memory that they take.
// For a thinned batch it includes room for AppendMarker.
func (s *Slice) Size(h *batch.Header) int {
	switch {
	case h.Empty():
		return markerBytes
	case h.Thinned:
		return markerBytes + s.recordsSize(h)
	}
	return s.recordsSize(h)
}

func (s *Slice) recordsSize(h *batch.Header) int {
	if section, ok := s.stored(h); ok {
		return headerBytes + len(section.Data)
	}
	if h.BrokerTime && h.Compression != batch.KafkaForm {
		r := acquireReader(s.Batch, s.Skip)
		defer releaseReader(r)
		return measureRuns(r)
	}
	if h.Compression != batch.None {
		const typicalOverhead = 6
		return headerBytes + int(h.RawSize) + h.Records()*typicalOverhead
	}
	r := acquireReader(s.Batch, s.Skip)
	defer releaseReader(r)
	return headerBytes + measureSection(r, s.Skip) // Append reports a corrupt batch
}

// Append encodes the slice as one Kafka batch, which consists of what it appends to dst, followed by stored. That is a part of
// s.Batch, or nil. If the batch cannot be decoded, Append returns dst unchanged, with an error. The Kafka batch ends at its last
// record, and there is none if all records of the slice have been removed. See appendRuns for the case that needs several batches.
//
// A batch in the Kafka form keeps its codec, and the records of any other are sent uncompressed, with one exception. Kafka's
// size limits apply to compressed batches, so a consumer may be unable to read the uncompressed form of a batch that a Kafka
// producer had compressed. Such a batch is compressed again if it then fits in the consumer's limit, with gzip because every
// client has that codec.
func (s *Slice) Append(dst []byte, limit int) (out, stored []byte, err error) {
	h, err := batch.ParseHeader(s.Batch)
	if err != nil {
		return dst, nil, err
	}
	section, ok := s.stored(&h)
	if !ok {
		out, err = s.appendEncoded(dst, limit)
		return out, nil, err
	}
	out = append(dst, make([]byte, headerBytes)...)
	head := out[len(dst):]
	putHeader(head, &section, s.Offset-int64(s.Skip), int64(h.Records()), s.Epoch)
	bigEndian.PutUint32(head[atChecksum:], batch.KafkaChecksum(head[atAttributes:], s.Batch, &h))
	return out, section.Data, nil
}

// appendEncoded appends a whole batch, whose records it encodes.
func (s *Slice) appendEncoded(dst []byte, limit int) ([]byte, error) {
	r := acquireReader(s.Batch, s.Skip)
	defer releaseReader(r)
	if r.Err() != nil {
		return dst, r.Err()
	}
	if r.Header().BrokerTime {
		return s.appendRuns(dst, r, limit)
	}
	out, section, count := appendSection(append(dst, make([]byte, headerBytes)...), r, s.Skip)
	if r.Err() != nil || count == 0 {
		return dst, r.Err()
	}
	return s.finishBatch(out, r, &section, s.Offset, count, limit)
}

// finishBatch compresses the section at the end of out if necessary, and fills in the header that precedes it. After an error,
// it returns out without the batch.
func (s *Slice) finishBatch(out []byte, r *batch.Reader, section *batch.KafkaSection, offset, count int64, limit int) ([]byte, error) {
	dst := out[:len(out)-section.Size-headerBytes]
	if codec, most := s.codecFor(r, section.Size, limit-headerBytes); codec != kafkarecords.None {
		data, err := codec.Compress(section.Data)
		if err != nil {
			return dst, fmt.Errorf("compress records: %w", err)
		}
		if len(data) <= most {
			out, section.Codec, section.Data = append(out[:len(dst)+headerBytes], data...), codec, data
		}
	}
	b := out[len(dst):]
	putHeader(b, section, offset, count, s.Epoch)
	bigEndian.PutUint32(b[atChecksum:], crc32.Checksum(b[atAttributes:], castagnoli))
	return out, nil
}

// codecFor returns the codec for records that had to be encoded again, and the size up to which its result is worth sending.
func (s *Slice) codecFor(r *batch.Reader, size, limit int) (codec kafkarecords.Codec, most int) {
	if section, ok := batch.KafkaSectionOf(s.Batch, r.Header()); ok && s.canRead(section.Codec) {
		return section.Codec, size
	}
	p, _ := r.Producer()
	// A thinned batch may have lost its mark.
	if _, marked := batch.KafkaMarkOf(&p); (marked || r.Header().Thinned) && r.Header().Compression != batch.None && size > limit {
		return kafkarecords.Gzip, limit
	}
	return kafkarecords.None, 0
}

// putHeader fills in the header of a batch with the given section, except for its checksum.
func putHeader(b []byte, s *batch.KafkaSection, offset, count int64, epoch int32) {
	bigEndian.PutUint64(b[atBaseOffset:], uint64(offset))
	bigEndian.PutUint32(b[atLength:], uint32(headerBytes+len(s.Data)-atLeaderEpoch))
	bigEndian.PutUint32(b[atLeaderEpoch:], uint32(epoch))
	b[atMagic] = magic
	bigEndian.PutUint16(b[atAttributes:], uint16(s.Codec))
	if s.BrokerTime {
		b[atAttributes+1] |= attributeLogAppendTime
	}
	bigEndian.PutUint32(b[atLastOffsetDelta:], uint32(s.LastDelta))
	bigEndian.PutUint64(b[atBaseTime:], uint64(s.BaseMillis))
	bigEndian.PutUint64(b[atMaxTime:], uint64(s.HighestMillis))
	bigEndian.PutUint64(b[atProducerID:], math.MaxUint64) // -1 stands for none in the producer's fields
	bigEndian.PutUint16(b[atProducerEpoch:], math.MaxUint16)
	bigEndian.PutUint32(b[atSequence:], math.MaxUint32)
	bigEndian.PutUint32(b[atCount:], uint32(count))
}
