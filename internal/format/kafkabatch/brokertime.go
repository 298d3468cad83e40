package kafkabatch

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
)

// A Kafka batch of the type LogAppendTime has one time for all its records. A restore or an import combines many such batches
// into one, so a stored batch with batch.Header.BrokerTime is sent as one Kafka batch for each run of equal times.

// appendRuns is appendEncoded for such a batch, whose remaining records are in r.
func (s *Slice) appendRuns(dst []byte, r *batch.Reader, limit int) (out []byte, err error) {
	out = dst
	for more := r.Next(); more; {
		start, first, at, count := len(out), indexOf(r), r.Record().Time, int64(0)
		millis := floorMillis(int64(at))
		section := batch.KafkaSection{BrokerTime: true, BaseMillis: millis, HighestMillis: millis}
		for out = append(out, make([]byte, headerBytes)...); more && r.Record().Time == at; more = r.Next() {
			section.LastDelta = indexOf(r) - first
			out, count = appendRecord(out, r.Record(), 0, int64(section.LastDelta)), count+1
		}
		section.Data, section.Size = out[start+headerBytes:], len(out)-start-headerBytes
		if out, err = s.finishBatch(out, r, &section, s.Offset+int64(first-s.Skip), count, limit); err != nil {
			return dst, err
		}
	}
	if r.Err() != nil {
		return dst, r.Err()
	}
	return out, nil
}

// measureRuns returns the number of bytes that appendRuns would append without compression.
func measureRuns(r *batch.Reader) (total int) {
	for first, at := 0, ident.Timestamp(0); r.Next(); {
		if total == 0 || r.Record().Time != at {
			total, first, at = total+headerBytes, indexOf(r), r.Record().Time
		}
		size, _, _ := measureRecord(r.Record(), 0, int64(indexOf(r)-first))
		total += varintLen(int64(size)) + size
	}
	return total
}
