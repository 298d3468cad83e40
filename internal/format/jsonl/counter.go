package jsonl

import (
	"encoding/binary"
	"strconv"

	"github.com/quirelog/quire/record"
)

// CounterChange is a decoded record of a counter topic.
type CounterChange struct {
	// Delta is the amount that was added, and Sum the counter's value after the record.
	Delta, Sum int64
	// Checkpoint is set if compaction wrote the record to replace the counter's earlier increments. Such a
	// record has no Delta.
	Checkpoint bool
}

// ParseCounterChange decodes a record of a counter topic. It reports false for a deletion and for anything
// that is not such a record. A record of another topic type may decode by chance, so check the type too.
//
// The value is a zigzag varint. In an add it is the delta, and the header "sum" has the sum in decimal. A
// checkpoint has no such header, and its value is the sum.
func ParseCounterChange(rec *record.Record) (CounterChange, bool) {
	n, size := binary.Varint(rec.Value)
	if rec.Deleted || size <= 0 || size != len(rec.Value) {
		return CounterChange{}, false
	}
	for _, h := range rec.Headers {
		if h.Key == "sum" {
			sum, err := strconv.ParseInt(string(h.Value), 10, 64)
			return CounterChange{Delta: n, Sum: sum}, err == nil
		}
	}
	return CounterChange{Sum: n, Checkpoint: true}, true
}

// AppendCounterText appends the value of a counter topic's record as text: the delta of an add in decimal,
// "=" and the sum for a checkpoint, and nothing for a deletion.
func AppendCounterText(dst []byte, rec *record.Record) []byte {
	change, ok := ParseCounterChange(rec)
	switch {
	case !ok:
		return append(dst, rec.Value...)
	case change.Checkpoint:
		return strconv.AppendInt(append(dst, '='), change.Sum, 10)
	}
	return strconv.AppendInt(dst, change.Delta, 10)
}

// AppendCounterRecord is [AppendRecord] for a counter topic. An add also has the fields "delta" and "sum",
// and a checkpoint has "sum".
func AppendCounterRecord(dst []byte, rec *record.Record, version string) []byte {
	dst = AppendRecord(dst, rec, version)
	change, ok := ParseCounterChange(rec)
	if !ok {
		return dst
	}
	dst = dst[:len(dst)-1]
	if !change.Checkpoint {
		dst = strconv.AppendInt(append(dst, `,"delta":`...), change.Delta, 10)
	}
	return append(strconv.AppendInt(append(dst, `,"sum":`...), change.Sum, 10), '}')
}
