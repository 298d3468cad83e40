package kafkaimport

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/kafkabatch"
	"github.com/quirelog/quire/internal/format/kafkarecords"
	"github.com/quirelog/quire/record"
)

// OriginHeader holds the partition and offset that a record had at the source, such as "3:1200".
const OriginHeader = "quire-kafka-origin"

// origin is the location of a record at the source.
type origin struct {
	partition int32
	offset    int64
}

func (o origin) header() record.Header {
	text := strconv.AppendInt(make([]byte, 0, 16), int64(o.partition), 10)
	return record.Header{Key: OriginHeader, Value: strconv.AppendInt(append(text, ':'), o.offset, 10)}
}

// originOf returns the origin of a stored record, and reports whether it has one. The last header counts, because the source
// may itself have been imported.
func originOf(r *record.Record) (origin, bool) {
	for _, h := range slices.Backward(r.Headers) {
		if h.Key == OriginHeader {
			before, after, _ := bytes.Cut(h.Value, []byte(":"))
			partition, err1 := strconv.ParseUint(string(before), 10, 31)
			offset, err2 := strconv.ParseUint(string(after), 10, 63)
			return origin{int32(partition), int64(offset)}, err1 == nil && err2 == nil
		}
	}
	return origin{}, false
}

// incoming is a source record in the form in which it will be stored.
type incoming struct {
	origin
	record.Record
	// codec is that of the source's batch, and brokerTime is set if that has the type LogAppendTime.
	codec      kafkarecords.Codec
	brokerTime bool
}

// convert returns the record to store for r. An elastic topic would drop records whose message IDs repeat, so there that
// header gets another name.
func convert(r *kgo.Record, elastic bool) incoming {
	in := incoming{
		origin: origin{r.Partition, r.Offset}, Record: record.Record{Key: r.Key, Value: r.Value, Time: r.Timestamp},
		codec: kafkarecords.Codec(r.Attrs.CompressionType()), brokerTime: r.Attrs.TimestampType() > 0,
	}
	if in.Time.IsZero() {
		in.Time = in.Time.Add(time.Microsecond) // the start of the year 1 would be taken for a record without a time
	}
	in.Headers = make([]record.Header, 0, len(r.Headers)+1)
	for _, h := range r.Headers {
		if elastic && h.Key == record.MessageIDHeader {
			h.Key = record.OriginalMessageIDHeader
		}
		in.Headers = append(in.Headers, record.Header{Key: h.Key, Value: h.Value})
	}
	in.Headers = append(in.Headers, in.header())
	kafkabatch.MarkNulls(&in.Record)
	return in
}

// checkLimits returns an error if a topic with the given max-value-bytes cannot store r. Only partitions take large headers.
func checkLimits(r *record.Record, maxValueBytes int, elastic bool) error {
	switch year := r.Time.UTC().Year(); {
	case len(r.Key) > record.MaxKey:
		return fmt.Errorf("its key has %d bytes, and the limit is %d", len(r.Key), record.MaxKey)
	case len(r.Value) > record.MaxValueBound:
		return fmt.Errorf("its value has %d bytes, and no topic accepts more than %d", len(r.Value), record.MaxValueBound)
	case len(r.Value) > maxValueBytes:
		return fmt.Errorf("its value has %d bytes, and the topic has max-value-bytes=%d, which `quire topic set` raises", len(r.Value), maxValueBytes)
	case len(r.Headers) > record.MaxHeaders:
		return fmt.Errorf("it has %d headers, including the added %s, and the limit is %d", len(r.Headers), addedHeaders(r), record.MaxHeaders)
	case elastic && headerBytes(r) > record.MaxHeaderBytes:
		return fmt.Errorf("its headers have %d bytes, including the added %s, and the limit without partitions is %d",
			headerBytes(r), addedHeaders(r), record.MaxHeaderBytes)
	case slices.ContainsFunc(r.Headers, func(h record.Header) bool { return !utf8.ValidString(h.Key) }):
		return fmt.Errorf("the name of one of its headers is not UTF-8")
	case year < 0 || year > 9999:
		return fmt.Errorf("its timestamp %d is not in the years 0 to 9999", r.Time.UnixMilli())
	}
	return kafkabatch.CheckHeaderBytes(headerBytes(r), len(r.Value))
}

// addedHeaders names the headers that convert has added to r.
func addedHeaders(r *record.Record) string {
	if r.Headers[len(r.Headers)-1].Key == kafkabatch.NullsHeader {
		return OriginHeader + " and " + kafkabatch.NullsHeader
	}
	return OriginHeader
}

func headerBytes(r *record.Record) (n int) {
	for _, h := range r.Headers {
		n += len(h.Key) + len(h.Value)
	}
	return n
}

// sizeOf returns a limit on the bytes that r takes in a batch.
func sizeOf(r *record.Record) int {
	const recordOverhead, headerOverhead = 48, 6
	return recordOverhead + len(r.Key) + len(r.Value) + headerBytes(r) + headerOverhead*len(r.Headers)
}

func sizeOfAll(records []incoming) (n uint64) {
	for i := range records {
		n += uint64(sizeOf(&records[i].Record))
	}
	return n
}

// roundBytes is the size of a round, unless its only record is larger.
const roundBytes = 4 << 20

// nextRound returns the longest prefix of records that fits in one batch, which has at least one record. No key is therefore
// in two batches of a round, and a failed batch cannot be overtaken. A partition's records span no more offsets than a batch can cover,
// and have one type of time.
func nextRound(records []incoming) []incoming {
	size, first := 0, records[0].origin
	for i := range records {
		if records[i].partition != first.partition {
			first = records[i].origin
		} else if records[i].offset-first.offset >= batch.MaxHole || i > 0 && records[i].brokerTime != records[i-1].brokerTime {
			return records[:i]
		}
		if size += sizeOf(&records[i].Record); i > 0 && size > roundBytes || i == batch.MaxRecords {
			return records[:i]
		}
	}
	return records
}
