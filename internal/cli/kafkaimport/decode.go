package kafkaimport

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/status"
)

// fetched is the content of some offsets of one partition. An offset that is in neither list has been removed by compaction.
type fetched struct {
	offsetSpan
	// records holds the committed records, and omitted the offsets of transaction markers and aborted records.
	records []*kgo.Record
	omitted []int64
}

const (
	// maxDecodedBytes is the memory after which no further batch of a response is decoded. The rest is fetched again. The limits
	// of a fetch cannot do that, because they count compressed bytes.
	maxDecodedBytes = 16 << 20
	// decodedRecordBytes is the approximate memory of a record without its content.
	decodedRecordBytes = 400
)

// Positions in Kafka's batches. Those up to atMagic are the same in the messages of formats 0 and 1.
const (
	atLength, afterLength, atMagic        = 8, 12, 16
	atMessageTime                         = 18
	atAttributes, atBaseTime, atMaxTime   = 21, 27, 35
	atRecordCount, atRecords              = 57, 61
	logAppendTimeAttribute, noTimestampMs = 1 << 3, -1
)

// decoder decodes one fetch response. It hands franz-go one batch at a time, to limit the memory and to correct the timestamps.
type decoder struct {
	codecs kgo.Decompressor
	// expanded is the decompressed content of the current batch, or nil if that is not compressed.
	expanded []byte
	used     int
}

// decodeFetch returns the non-empty prefixes of the spans, which are indexed by partition.
func decodeFetch(resp *kmsg.FetchResponse, spans map[int32]offsetSpan, codecs kgo.Decompressor) (list []fetched, err error) {
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, err
	}
	d := decoder{codecs: codecs}
	for _, topic := range resp.Topics {
		for i := range topic.Partitions {
			p := &topic.Partitions[i]
			if p.ErrorCode == kerr.OffsetOutOfRange.Code {
				return nil, errOutOfRange
			}
			f, err := d.partition(p, spans[p.Partition])
			if err != nil {
				return nil, fmt.Errorf("partition %d, offset %d: %w", p.Partition, f.to, err)
			}
			if f.to > f.from {
				list = append(list, f)
				delete(spans, p.Partition)
			}
		}
	}
	return list, nil
}

func (d *decoder) partition(p *kmsg.FetchResponseTopicPartition, want offsetSpan) (fetched, error) {
	f := fetched{offsetSpan: offsetSpan{p.Partition, want.from, want.from}}
	if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
		return f, err
	}
	filter := newAbortFilter(p.AbortedTransactions)
	for batch, rest := cutBatch(p.RecordBatches); batch != nil && f.to < want.to && d.used < maxDecodedBytes; batch, rest = cutBatch(rest) {
		records, next, err := d.batch(p.Partition, batch)
		if err != nil {
			return f, err
		}
		for _, r := range records {
			switch committed := filter.committed(r); {
			case r.Offset < f.to || r.Offset >= want.to:
			case committed:
				f.records = append(f.records, r)
			default:
				f.omitted = append(f.omitted, r.Offset)
			}
		}
		f.to = max(f.to, min(next, want.to))
	}
	return f, nil
}

// cutBatch splits b after its first batch or message. That is nil if it is incomplete, as the last of a response may be.
func cutBatch(b []byte) (batch, rest []byte) {
	if len(b) <= atMagic {
		return nil, nil
	}
	size := afterLength + int64(binary.BigEndian.Uint32(b[atLength:]))
	if size <= atMagic || size > int64(len(b)) {
		return nil, nil
	}
	return b[:size], b[size:]
}

// batch returns all records of a batch, including markers, and the offset after it.
func (d *decoder) batch(partition int32, batch []byte) ([]*kgo.Record, int64, error) {
	d.expanded = nil
	options := kgo.ProcessFetchPartitionOpts{Partition: partition, KeepControlRecords: true}
	decoded, next := kgo.ProcessFetchPartition(options, &kmsg.FetchResponseTopicPartition{Partition: partition, RecordBatches: batch}, d, nil)
	if decoded.Err != nil {
		return nil, 0, decoded.Err
	}
	times, ok := timestamps(batch, d.expanded)
	if !ok || len(times) != len(decoded.Records) {
		return nil, 0, status.New(status.BatchCorrupt, "the records of the batch are malformed")
	}
	for i, r := range decoded.Records {
		r.Timestamp = time.UnixMilli(times[i])
	}
	d.used += len(d.expanded) + len(times)*decodedRecordBytes
	return decoded.Records, next, nil
}

// Decompress implements [kgo.Decompressor].
func (d *decoder) Decompress(src []byte, codec kgo.CompressionCodecType) (_ []byte, err error) {
	d.expanded, err = d.codecs.Decompress(src, codec)
	return d.expanded, err
}

// timestamps returns the milliseconds of the records in a batch whose header is valid. franz-go converts them to nanoseconds,
// which overflow after the year 2262.
func timestamps(batch, expanded []byte) (times []int64, ok bool) {
	if batch[atMagic] < 2 {
		if expanded == nil {
			expanded = batch
		}
		return messageTimestamps(expanded), true
	}
	records := expanded
	if records == nil {
		records = batch[atRecords:]
	}
	for range binary.BigEndian.Uint32(batch[atRecordCount:]) {
		size, n := binary.Varint(records)
		if n <= 0 || size < 2 || size > int64(len(records)-n) {
			return nil, false
		}
		delta, _ := binary.Varint(records[n+1:]) // after the record's attributes
		at := int64(binary.BigEndian.Uint64(batch[atBaseTime:])) + delta
		if binary.BigEndian.Uint16(batch[atAttributes:])&logAppendTimeAttribute != 0 {
			at = int64(binary.BigEndian.Uint64(batch[atMaxTime:]))
		}
		times, records = append(times, at), records[n+int(size):]
	}
	return times, true
}

// messageTimestamps is timestamps for a message set, the format before Kafka 0.11.
func messageTimestamps(set []byte) (times []int64) {
	for message, rest := cutBatch(set); message != nil; message, rest = cutBatch(rest) {
		at := int64(noTimestampMs)
		if message[atMagic] == 1 && len(message) >= atMessageTime+8 {
			at = int64(binary.BigEndian.Uint64(message[atMessageTime:]))
		}
		times = append(times, at)
	}
	return times
}

type abortedTransaction = kmsg.FetchResponseTopicPartitionAbortedTransaction

// abortFilter recognizes the committed records of one partition of a response.
type abortFilter struct {
	// later holds the aborted transactions that have not begun, by first offset, and aborting the producers that are in one.
	later    []abortedTransaction
	aborting map[int64]bool
}

func newAbortFilter(aborted []abortedTransaction) *abortFilter {
	slices.SortFunc(aborted, func(a, b abortedTransaction) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	return &abortFilter{aborted, map[int64]bool{}}
}

// committed reports whether r is neither a marker nor aborted. It must be called for every record, in order.
func (f *abortFilter) committed(r *kgo.Record) bool {
	for len(f.later) > 0 && f.later[0].FirstOffset <= r.Offset {
		f.aborting[f.later[0].ProducerID], f.later = true, f.later[1:]
	}
	if !r.Attrs.IsControl() {
		return !r.Attrs.IsTransactional() || !f.aborting[r.ProducerID]
	}
	var key kmsg.ControlRecordKey
	if key.ReadFrom(r.Key) == nil && key.Type == kmsg.ControlRecordKeyTypeAbort {
		delete(f.aborting, r.ProducerID)
	}
	return false
}
