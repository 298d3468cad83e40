package producers

import (
	"encoding/binary"
	"strconv"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/record"
)

// keylessRun is how many consecutive records without a key a producer sends to the same position in the
// keyspace, and so to the same range.
const keylessRun = 1024

// KeylessPosition returns the position of a record without a key, which is the same on every retry. It is the
// xxh3_64 hash of the producer ID, the session and sequence/1024, the last two as 8 little-endian bytes each.
// It is part of the storage format and must never change.
func KeylessPosition(id batch.ProducerID, session, sequence uint64) ident.Position {
	var b [32]byte
	copy(b[:], id[:])
	binary.LittleEndian.PutUint64(b[16:], session)
	binary.LittleEndian.PutUint64(b[24:], sequence/keylessRun)
	return ident.Position(xxh3.Hash(b[:]))
}

// Record is the part of a record that deduplication needs.
type Record struct {
	Sequence uint64
	Position ident.Position
	// Sum is the counter's value after this record, if it is a delta.
	Sum int64
}

// sumHeader is the record header in which a counter increment stores the counter's resulting value. It lets a
// retried add return its original result, even after the record has been compacted.
const sumHeader = "sum"

// SumHeader returns the record header that stores a counter's value after an increment. The header's value is
// appended to the given buffer.
func SumHeader(room []byte, sum int64) record.Header {
	return record.Header{Key: sumHeader, Value: strconv.AppendInt(room, sum, 10)}
}

// sumOf returns the sum stored by SumHeader, or 0.
func sumOf(v *batch.View) int64 {
	for key, value := range v.Headers() {
		if string(key) == sumHeader {
			sum, _ := strconv.ParseInt(string(value), 10, 64)
			return sum
		}
	}
	return 0
}

// readRecords reads an idempotent producer's batch to its end. It returns the deduplication data of each
// record, and the message IDs of those that have one. r must have just been Reset.
func readRecords(r *batch.Reader) ([]Record, []Message, error) {
	h, _ := r.Producer()
	records := make([]Record, 0, r.Header().Count)
	var messages []Message
	for i := 0; r.Next(); i++ {
		v := r.Record()
		records = append(records, RecordOf(&h, v))
		if id, ok := MessageOf(v); ok {
			messages = append(messages, NewMessage(i, v.Key, id))
		}
	}
	return records, messages, r.Err()
}

// RecordOf extracts the data that deduplication needs from a record. h holds the producer fields of the
// record's batch. The key of a record can hash outside h.KeyRange only if a broker has built the batch for a partition.
func RecordOf(h *batch.Producer, v *batch.View) Record {
	r, _ := CheckedRecordOf(h, v)
	return r
}

// CheckedRecordOf is like RecordOf, and also reports whether the record's key hashes outside h.KeyRange.
func CheckedRecordOf(h *batch.Producer, v *batch.View) (r Record, foreign bool) {
	r.Sequence = v.Sequence
	if v.Key == nil {
		// A keyless record is positioned by its message ID, but only if that position is in the batch's key
		// range. It may not be, because a client at feature level 1 does not route by message ID.
		if id, ok := MessageOf(v); ok && h.KeyRange.Contains(id.Position()) {
			r.Position = id.Position()
		} else {
			r.Position = KeylessPosition(h.ID, h.Session, v.Sequence)
		}
		return r, false
	}
	hash := keyspace.PositionOf(v.Key)
	r.Position = keyspace.Place(h.KeyRange, hash)
	if v.Kind == batch.Delta {
		r.Sum = sumOf(v)
	}
	return r, r.Position != hash
}
