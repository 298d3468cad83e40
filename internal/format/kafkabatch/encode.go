package kafkabatch

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"math/bits"
	"sync"

	"github.com/quirelog/quire/internal/format/batch"
)

// MaxEncodedBytes returns a limit on the bytes that Append adds for a stored batch. It is 0 if the header is corrupt.
func MaxEncodedBytes(stored []byte) int {
	h, err := batch.ParseHeader(stored)
	if err != nil {
		return 0
	}
	// Kafka's records have more fields, and a signed length is one byte longer for some sizes from 64 on.
	const recordOverhead = 20
	return headerBytes + int(h.RawSize) + int(h.RawSize)/64 + int(h.Count)*recordOverhead
}

var readers = sync.Pool{New: func() any { return new(batch.Reader) }}

// Append appends the records of a stored batch, except for the first skip, to dst as one Kafka batch that starts at the
// given offset. If the stored batch is corrupt, it returns dst unchanged, with an error.
//
// The result is uncompressed, with one exception. Kafka's size limits apply to compressed batches, so a consumer may be
// unable to read the uncompressed form of a Kafka producer's batch. Such a batch is compressed again if it then fits
// in the consumer's limit, with gzip because every client has that codec.
func Append(dst, stored []byte, skip int, offset int64, limit int) ([]byte, error) {
	r := readers.Get().(*batch.Reader)
	defer readers.Put(r)
	defer r.Reset(nil) // drops the reference to stored
	if err := r.Reset(stored); err != nil {
		return dst, err
	}
	r.Skip(skip)
	out := append(dst, make([]byte, headerBytes)...)
	var count, baseTime, latest int64
	for ; r.Next(); count++ {
		millis := floorMillis(int64(r.Record().Time))
		if count == 0 {
			baseTime, latest = millis, millis
		}
		latest = max(latest, millis)
		out = appendRecord(out, r.Record(), millis-baseTime, count)
	}
	if r.Err() != nil || count == 0 {
		return dst, r.Err()
	}
	if len(out)-len(dst) > limit && compressedByKafkaProducer(r) {
		if n, ok := gzipInPlace(out[len(dst)+headerBytes:], limit-headerBytes); ok {
			out = out[:len(dst)+headerBytes+n]
			bigEndian.PutUint16(out[len(dst)+atAttributes:], uint16(gzipCodec))
		}
	}
	b := out[len(dst):]
	bigEndian.PutUint64(b[atBaseOffset:], uint64(offset))
	bigEndian.PutUint32(b[atLength:], uint32(len(b)-atLeaderEpoch))
	bigEndian.PutUint32(b[atLeaderEpoch:], math.MaxUint32) // -1 stands for none, here and in the producer's fields
	b[atMagic] = magic
	bigEndian.PutUint32(b[atLastOffsetDelta:], uint32(count-1))
	bigEndian.PutUint64(b[atBaseTime:], uint64(baseTime))
	bigEndian.PutUint64(b[atMaxTime:], uint64(latest))
	bigEndian.PutUint64(b[atProducerID:], math.MaxUint64)
	bigEndian.PutUint16(b[atProducerEpoch:], math.MaxUint16)
	bigEndian.PutUint32(b[atSequence:], math.MaxUint32)
	bigEndian.PutUint32(b[atCount:], uint32(count))
	bigEndian.PutUint32(b[atChecksum:], crc32.Checksum(b[atAttributes:], castagnoli))
	return out, nil
}

func compressedByKafkaProducer(r *batch.Reader) bool {
	p, _ := r.Producer()
	_, marked := batch.KafkaMarkOf(&p)
	return marked && r.Header().Compression != batch.None
}

func floorMillis(micros int64) int64 {
	if micros%1000 < 0 {
		return micros/1000 - 1
	}
	return micros / 1000
}

func appendRecord(b []byte, v *batch.View, timeDelta, offsetDelta int64) []byte {
	var missing nulls
	headers, headerSize := 0, 0
	if v.NumHeaders() > 0 {
		headers, headerSize, missing = measureHeaders(v)
	}
	size := 1 + varintLen(timeDelta) + varintLen(offsetDelta) + fieldLen(v.Key) + fieldLen(v.Value) + varintLen(int64(headers)) + headerSize
	b = append(binary.AppendVarint(b, int64(size)), 0)
	b = binary.AppendVarint(binary.AppendVarint(b, timeDelta), offsetDelta)
	b = appendField(b, v.Key, v.Key == nil)
	b = appendField(b, v.Value, v.Kind == batch.Tombstone || missing.value)
	if b = binary.AppendVarint(b, int64(headers)); headers == 0 {
		return b
	}
	i := 0
	for name, value := range v.Headers() {
		if i < headers {
			b = appendField(appendField(b, name, false), value, missing.headers>>i&1 != 0)
		}
		i++
	}
	return b
}

// measureHeaders returns the number and encoded size of the headers that a consumer sees, and the content of the NullsHeader.
func measureHeaders(v *batch.View) (count, size int, missing nulls) {
	for name, value := range v.Headers() {
		if count == v.NumHeaders()-1 && string(name) == NullsHeader {
			return count, size, parseNulls(value)
		}
		count, size = count+1, size+fieldLen(name)+fieldLen(value)
	}
	return count, size, missing
}

// appendField appends bytes with their length. Only empty bytes can be null, so both have the same size.
func appendField(b, field []byte, null bool) []byte {
	if null && len(field) == 0 {
		return binary.AppendVarint(b, -1)
	}
	return append(binary.AppendVarint(b, int64(len(field))), field...)
}

func fieldLen(field []byte) int { return varintLen(int64(len(field))) + len(field) }

func varintLen(v int64) int { return (bits.Len64(uint64(v<<1^v>>63)|1) + 6) / 7 }
