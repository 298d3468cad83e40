package kafkabatch

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"sync"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/kafkarecords"
)

var readers = sync.Pool{New: func() any { return new(batch.Reader) }}

// acquireReader returns a reader that has skipped that many offsets. Its Err reports a corrupt batch.
func acquireReader(stored []byte, skip int) *batch.Reader {
	r := readers.Get().(*batch.Reader)
	_ = r.Reset(stored)
	r.Skip(skip)
	return r
}

func releaseReader(r *batch.Reader) {
	r.Clear()
	readers.Put(r)
}

// maxSectionBytes returns a limit on the size of a stored batch's records in Kafka's encoding, uncompressed.
func maxSectionBytes(h *batch.Header) int {
	// Kafka's records have more fields, and a signed length is one byte longer for some sizes from 64 on.
	const recordOverhead = 22
	return int(h.RawSize) + int(h.RawSize)/64 + h.Records()*recordOverhead
}

// appendSection appends the remaining records of r to dst in Kafka's encoding. The section's Data is the appended part of out,
// and is not compressed. The offset deltas count from the index first.
func appendSection(dst []byte, r *batch.Reader, first int) (out []byte, s batch.KafkaSection, count int64) {
	for out = dst; r.Next(); count++ {
		millis := floorMillis(int64(r.Record().Time))
		if count == 0 {
			s.BaseMillis, s.HighestMillis = millis, millis
		}
		s.HighestMillis = max(s.HighestMillis, millis)
		s.LastDelta = indexOf(r) - first
		out = appendRecord(out, r.Record(), millis-s.BaseMillis, int64(s.LastDelta))
	}
	s.Data, s.Size = out[len(dst):], len(out)-len(dst)
	return out, s, count
}

// indexOf returns the offset of the current record within its batch.
func indexOf(r *batch.Reader) int { return int(r.Record().Offset - r.Header().Base) }

// measureSection returns the number of bytes that appendSection would append.
func measureSection(r *batch.Reader, first int) (total int) {
	for count, base := int64(0), int64(0); r.Next(); count++ {
		millis := floorMillis(int64(r.Record().Time))
		if count == 0 {
			base = millis
		}
		size, _, _ := measureRecord(r.Record(), millis-base, int64(indexOf(r)-first))
		total += varintLen(int64(size)) + size
	}
	return total
}

// toKafkaForm compresses an uncompressed piece whose records came from Kafka. It returns the piece itself if the result would
// not fit in a batch.
func toKafkaForm(piece []byte, codec kafkarecords.Codec) ([]byte, error) {
	r := acquireReader(piece, 0)
	defer releaseReader(r)
	_, s, _ := appendSection(make([]byte, 0, maxSectionBytes(r.Header())), r, 0)
	if r.Err() != nil || r.Header().Empty() {
		return piece, r.Err()
	}
	var err error
	s.Codec = codec
	if s.Data, err = codec.Compress(s.Data); err != nil || len(s.Data) > batch.MaxKafkaData {
		return piece, err
	}
	return batch.ToKafkaForm(piece, r.Header(), &s), nil
}

// Compress compresses an uncompressed batch with a batch.KafkaMark. The result is in the Kafka form, unless the codec is None or
// that form cannot represent the records exactly, as with a time that is not a whole millisecond. It then has S2.
func Compress(piece []byte, codec kafkarecords.Codec) ([]byte, error) {
	if codec != kafkarecords.None {
		compressed, err := toKafkaForm(piece, codec)
		if err != nil {
			return nil, err
		}
		if back, err := batch.ToNative(nil, compressed, batch.None); err == nil && bytes.Equal(back, piece) {
			return compressed, nil
		}
	}
	return batch.Compress(piece, batch.S2)
}

func floorMillis(micros int64) int64 {
	if micros%1000 < 0 {
		return micros/1000 - 1
	}
	return micros / 1000
}

// measureRecord returns the size of a record after its length, and the results of measureHeaders.
func measureRecord(v *batch.View, timeDelta, offsetDelta int64) (size, headers int, missing kafkarecords.Nulls) {
	if v.NumHeaders() > 0 {
		headers, size, missing = measureHeaders(v)
	}
	size += 1 + varintLen(timeDelta) + varintLen(offsetDelta) + fieldLen(v.Key) + fieldLen(v.Value) + varintLen(int64(headers))
	return size, headers, missing
}

func appendRecord(b []byte, v *batch.View, timeDelta, offsetDelta int64) []byte {
	size, headers, missing := measureRecord(v, timeDelta, offsetDelta)
	b = append(binary.AppendVarint(b, int64(size)), 0)
	b = binary.AppendVarint(binary.AppendVarint(b, timeDelta), offsetDelta)
	b = appendField(b, v.Key, v.Key == nil)
	b = appendField(b, v.Value, v.Kind == batch.Tombstone || missing.Value)
	if b = binary.AppendVarint(b, int64(headers)); headers == 0 {
		return b
	}
	i := 0
	for name, value := range v.Headers() {
		if i < headers {
			b = appendField(appendField(b, name, false), value, missing.Headers>>i&1 != 0)
		}
		i++
	}
	return b
}

// measureHeaders returns the number and encoded size of the headers that a consumer sees, and the content of the NullsHeader.
func measureHeaders(v *batch.View) (count, size int, missing kafkarecords.Nulls) {
	for name, value := range v.Headers() {
		if count == v.NumHeaders()-1 && string(name) == NullsHeader {
			return count, size, kafkarecords.ParseNulls(value)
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
