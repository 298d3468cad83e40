package producers

import (
	"encoding/binary"
	"strconv"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/record"
)

// keylessRun is how many neighbouring sequences without a key share a position.
const keylessRun = 1024

// KeylessPosition is the position of a record without a key, the same on each
// retry: the xxh3_64 of the producer's id, its session and the sequence divided
// by 1024, both as eight bytes, little-endian. It is part of the storage format
// and never changes.
func KeylessPosition(id batch.ProducerID, session, sequence uint64) ident.Position {
	var b [32]byte
	copy(b[:], id[:])
	binary.LittleEndian.PutUint64(b[16:], session)
	binary.LittleEndian.PutUint64(b[24:], sequence/keylessRun)
	return ident.Position(xxh3.Hash(b[:]))
}

// Record is what a range must know of a record to recognize it.
type Record struct {
	Sequence uint64
	Position ident.Position
	// Sum is what a counter is with the record, if that is a delta.
	Sum int64
}

// sumHeader is the header of a delta that has the sum with it: an add that is
// recognized is answered as it was at first, also when its record has been
// compacted.
const sumHeader = "sum"

// SumHeader gives the header of a delta with which a counter is sum. Its value is appended to room.
func SumHeader(room []byte, sum int64) record.Header {
	return record.Header{Key: sumHeader, Value: strconv.AppendInt(room, sum, 10)}
}

// sumOf reads what SumHeader made.
func sumOf(v *batch.View) int64 {
	for key, value := range v.Headers() {
		if string(key) == sumHeader {
			sum, _ := strconv.ParseInt(string(value), 10, 64)
			return sum
		}
	}
	return 0
}

// readRecords gives the records of the batch with producer fields that r was Reset to, and
// reads it to its end. Its error is the reader's.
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

// RecordOf gives what there is to know of a record of a batch with the producer
// fields h.
func RecordOf(h *batch.Producer, v *batch.View) Record {
	r := Record{Sequence: v.Sequence}
	if v.Key == nil {
		// A client of level 1 knows nothing of identities, and cuts its batches otherwise.
		if id, ok := MessageOf(v); ok && h.KeyRange.Contains(id.Position()) {
			r.Position = id.Position()
		} else {
			r.Position = KeylessPosition(h.ID, h.Session, v.Sequence)
		}
		return r
	}
	r.Position = keyspace.PositionOf(v.Key)
	if v.Kind == batch.Delta {
		r.Sum = sumOf(v)
	}
	return r
}
