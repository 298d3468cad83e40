//go:build oracle

package kafkaoracle

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Kafka's markers take an offset each, and its consumers drop aborted records themselves. In Quire neither is so. This file
// therefore compares the records that a consumer returns, and counts offsets without markers.

const readUncommitted, readCommitted = 0, 1

// consumedRecord is a record that a consumer returns to its program.
type consumedRecord struct {
	offset  int64
	content string
}

func (s *side) isolatedOffset(p partition, time int64, isolation int8) int64 {
	req := listOffsetsRequest(7, p, time)
	req.IsolationLevel = isolation
	return call[*kmsg.ListOffsetsResponse](s, req).Topics[0].Partitions[0].Offset
}

// consumeIsolated reads from f's only offset until a fetch at the end returns nothing, and also returns that last response.
func (s *side) consumeIsolated(f fetch) (records []consumedRecord, last kmsg.FetchResponseTopicPartition) {
	at := f.offsets[0]
	s.catchUp(f)
	end := s.isolatedOffset(partition{f.topic, at.partition}, latest, f.isolation)
	for {
		if f.offsets, f.minBytes, f.waitMillis = []fetchOffset{at}, 1, 0; at.offset < end {
			f.waitMillis = 10_000 // a follower may learn of a marker later
		}
		last = call[*kmsg.FetchResponse](s, f.request(s)).Topics[0].Partitions[0]
		fetched, next := visibleRecords(last, at.offset)
		if next == at.offset {
			if last.ErrorCode != 0 || next < end {
				check(fmt.Errorf("a consumer stops at %d of %d with the error %s", next, end, errorName(last.ErrorCode)))
			}
			return records, last
		}
		records, at.offset = append(records, fetched...), next
	}
}

// visibleRecords returns the records of a response from an offset on, except for markers and aborted records, and the offset of the next fetch.
func visibleRecords(p kmsg.FetchResponseTopicPartition, from int64) (visible []consumedRecord, next int64) {
	next = from
	for _, encoded := range splitBatches(p.RecordBatches) {
		b, records, err := decodeBatch(encoded)
		check(err)
		next = b.FirstOffset + int64(b.LastOffsetDelta) + 1
		covers := func(a kmsg.FetchResponseTopicPartitionAbortedTransaction) bool {
			return a.ProducerID == b.ProducerID && a.FirstOffset < next
		}
		if b.Attributes&controlBatch != 0 {
			p.AbortedTransactions = slices.DeleteFunc(p.AbortedTransactions, covers)
			continue
		}
		aborted := b.Attributes&transactionalBatch != 0 && slices.ContainsFunc(p.AbortedTransactions, covers)
		for i := range records {
			if offset := b.FirstOffset + int64(records[i].OffsetDelta); offset >= from && !aborted {
				visible = append(visible, consumedRecord{offset, describeRecord(b, &records[i])})
			}
		}
	}
	return visible, next
}

// writtenRecords is a partition's records, including aborted and undecided ones.
type writtenRecords []consumedRecord

func (s *side) written(p partition) writtenRecords {
	records, _ := s.consumeIsolated(fetch{
		version: firstZstdFetchVersion, topic: p.topic, offsets: []fetchOffset{{p.index, 0}}, maxBytes: 1 << 20, maxPartitionBytes: 1 << 20,
	})
	return records
}

// before returns the number of records before an offset. A negative offset stands for none, and is returned as it is.
func (w writtenRecords) before(offset int64) string {
	n, _ := slices.BinarySearchFunc(w, offset, func(r consumedRecord, offset int64) int { return int(r.offset - offset) })
	return fmt.Sprint(min(int64(n), offset))
}

// withoutMarkers returns what an offset would be if markers took none.
func (s *side) withoutMarkers(p partition, offset int64) string {
	return s.written(p).before(offset)
}

// readIsolated compares the records and offsets that consumers get at both isolation levels. Half the time they start at a random record.
func (r *run) readIsolated(note string, p partition) {
	r.t.Helper()
	for _, isolation := range []int8{readCommitted, readUncommitted} {
		f, skipped := r.newFetch(p, 0), pick(r, 0, r.Float64())
		f.isolation, f.version = isolation, r.version(kmsg.Fetch, 0)
		r.compare(fmt.Sprintf("%v, isolation %d, skipping %.2f, %s", f, isolation, skipped, note), func(s *side) facts {
			written := s.written(p)
			if f.offsets[0].offset = 0; skipped > 0 && len(written) > 0 {
				f.offsets[0].offset = written[int(skipped*float64(len(written)))].offset
			}
			records, last := s.consumeIsolated(f)
			result := facts{"end": written.before(s.isolatedOffset(p, latest, isolation)), "HighWatermark": written.before(last.HighWatermark)}
			if isolation == readCommitted {
				result["LastStableOffset"] = written.before(last.LastStableOffset)
			}
			for _, rec := range records {
				result["record "+written.before(rec.offset)] += rec.content
			}
			return result
		})
	}
}

// seekIsolated compares the offsets for a time at both isolation levels.
func (r *run) seekIsolated(note string, p partition, time int64) {
	r.t.Helper()
	for _, isolation := range []int8{readCommitted, readUncommitted} {
		r.compare(fmt.Sprintf("ListOffsets: %s, isolation %d, %s", p, isolation, note), func(s *side) facts {
			return facts{"Offset": s.withoutMarkers(p, s.isolatedOffset(p, time, isolation))}
		})
	}
}
