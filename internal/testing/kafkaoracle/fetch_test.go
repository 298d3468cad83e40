//go:build oracle

package kafkaoracle

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// firstZstdFetchVersion is the first version of Fetch that allows zstd.
const firstZstdFetchVersion = 10

// fetch is a Fetch request for one offset in each of some partitions of a topic.
type fetch struct {
	version                     int16
	topic                       string
	offsets                     []fetchOffset
	maxBytes, maxPartitionBytes int32
	minBytes, waitMillis        int32
	isolation                   int8
	// note says what the partition holds, for the description.
	note string
}

type fetchOffset struct {
	partition int32
	offset    int64
}

// newFetch draws the version and the limits of a fetch. The limits lie on both sides of the size of a poll's response
// (256 KiB) and of the largest response (8 MiB).
func (r *run) newFetch(p partition, offset int64) fetch {
	limits := []int32{1, 500, 20_000, 200_000, 300_000, 1 << 20, 7 << 20, 50 << 20}
	return fetch{
		version: r.version(kmsg.Fetch, firstZstdFetchVersion), topic: p.topic, offsets: []fetchOffset{{p.index, offset}},
		maxBytes: pick(r, limits...), maxPartitionBytes: pick(r, limits...),
		minBytes: pick[int32](r, 0, 1, 1, 2<<20), waitMillis: pick[int32](r, 0, 5), isolation: int8(r.IntN(2)),
	}
}

func (f fetch) String() string {
	return fmt.Sprintf("Fetch v%d: %s at %v, %d to %d bytes, %d per partition", f.version, f.topic, f.offsets, f.minBytes, f.maxBytes, f.maxPartitionBytes)
}

func (f fetch) request(s *side) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MaxBytes, req.MinBytes, req.MaxWaitMillis, req.IsolationLevel = f.version, f.maxBytes, f.minBytes, f.waitMillis, f.isolation
	t := kmsg.FetchRequestTopic{Topic: f.topic, TopicID: s.topicID(f.topic)}
	for _, o := range f.offsets {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = o.partition, o.offset, f.maxPartitionBytes
		t.Partitions = append(t.Partitions, p)
	}
	req.Topics = append(req.Topics, t)
	return req
}

// topicID returns the ID of a topic, or one that no topic has.
func (s *side) topicID(topic string) [16]byte {
	if id, ok := s.topicIDs[topic]; ok {
		return id
	}
	return [16]byte{0: 1, 15: 1}
}

// catchUp makes a node that may be a follower learn the high watermarks. Like Kafka's followers, it would otherwise lag.
func (s *side) catchUp(f fetch) {
	for i := 0; i < len(f.offsets) && len(s.conns) > 1; i++ {
		s.offset(partition{f.topic, f.offsets[i].partition}, latest)
	}
}

// fetchOnce compares the responses to one fetch. A broker may return fewer records than the limits allow, so of the records
// it compares only what clients rely on: one batch arrives whatever its size, and the limits apply to the others. Kafka takes
// that batch from the first partition that has records, whereas Quire rotates.
func (r *run) fetchOnce(f fetch) {
	r.t.Helper()
	r.compare(f.String(), func(s *side) facts {
		s.catchUp(f)
		resp := call[*kmsg.FetchResponse](s, f.request(s))
		result, total, count, oversized := s.factsOf(resp), 0, 0, 0
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				size, batches := 0, splitBatches(p.RecordBatches)
				if len(batches) == 2 && binary.BigEndian.Uint16(batches[1][afterChecksum:])&controlBatch != 0 {
					batches = batches[:1] // the marker stands for the removed end of that batch
				}
				for _, b := range batches {
					size += len(b)
				}
				total, count = total+size, count+len(batches)
				if size > int(f.maxPartitionBytes) {
					oversized += len(batches)
				}
			}
		}
		result["has records"] = fmt.Sprint(count > 0)
		result["exceeds a limit"] = fmt.Sprint(oversized > 1 || total > int(f.maxBytes) && count > 1)
		return result
	})
}

// read compares the records from f's offset up to end, and the form in which they arrive. It fetches as often as necessary.
func (r *run) read(f fetch, end int64) {
	r.t.Helper()
	r.compare(fmt.Sprint(f, ", repeated up to ", end, " ", f.note), func(s *side) facts {
		result, from := facts{}, f.offsets[0].offset
		err := s.consume(f, end, func(b *kmsg.RecordBatch, records []kmsg.Record) {
			// Quire leaves out the part of a batch that precedes the fetch, if it has to encode the batch.
			if b.FirstOffset > from || from == 0 {
				result[fmt.Sprint("batch ", b.FirstOffset)] = fmt.Sprintf("attributes %d, %d records, %d bytes, highest time %d",
					b.Attributes, b.NumRecords, len(b.Records), b.MaxTimestamp)
			}
			for i := range records {
				if offset := b.FirstOffset + int64(records[i].OffsetDelta); offset >= from && offset < end {
					result[fmt.Sprint("record ", offset)] += describeRecord(b, &records[i])
				}
			}
		})
		if err != nil {
			return facts{errorField: err.Error()}
		}
		return result
	})
}

// readAll reads a whole partition, as far as Kafka has it.
func (r *run) readAll(p partition, note string) {
	r.t.Helper()
	start, end := r.bounds(p)
	r.seek(p, latest)
	f := r.newFetch(p, start)
	f.note = note
	r.read(f, end)
}

// consume calls visit with each batch that starts before end, from f's only offset on.
func (s *side) consume(f fetch, end int64, visit func(*kmsg.RecordBatch, []kmsg.Record)) error {
	s.catchUp(f)
	for at := f.offsets[0]; at.offset < end; {
		f.offsets = []fetchOffset{at}
		p := call[*kmsg.FetchResponse](s, f.request(s)).Topics[0].Partitions[0]
		batches := splitBatches(p.RecordBatches)
		if p.ErrorCode != 0 {
			return errors.New(errorName(p.ErrorCode))
		} else if len(batches) == 0 {
			return fmt.Errorf("no records at %d, with a high watermark of %d", at.offset, p.HighWatermark)
		}
		for i := 0; i < len(batches) && at.offset < end; i++ {
			b, records, err := decodeBatch(batches[i])
			next := b.FirstOffset + int64(b.LastOffsetDelta) + 1
			if err != nil || next <= at.offset {
				return fmt.Errorf("the batch for offset %d ends at %d: %w", at.offset, next, err)
			}
			visit(b, records)
			at.offset = next
		}
	}
	return nil
}

// splitBatches returns the whole batches of a response. Kafka cuts off the last one at the limit.
func splitBatches(b []byte) (batches [][]byte) {
	for len(b) >= afterLength {
		size := afterLength + int(binary.BigEndian.Uint32(b[atLength:]))
		if size > len(b) {
			break
		}
		batches, b = append(batches, b[:size]), b[size:]
	}
	return batches
}

var decompressor = kgo.DefaultDecompressor()

func decodeBatch(encoded []byte) (*kmsg.RecordBatch, []kmsg.Record, error) {
	b := new(kmsg.RecordBatch)
	if err := b.ReadFrom(encoded); err != nil {
		return b, nil, err
	}
	if uint32(b.CRC) != crc32.Checksum(encoded[afterChecksum:], castagnoli) {
		return b, nil, errors.New("wrong checksum")
	}
	raw, err := decompressor.Decompress(b.Records, kgo.CompressionCodecType(b.Attributes&7))
	records := make([]kmsg.Record, b.NumRecords)
	for i := 0; i < len(records) && err == nil; i++ {
		size, n := binary.Varint(raw)
		if n <= 0 || size < 0 || int(size) > len(raw)-n {
			return b, nil, fmt.Errorf("record %d is cut off", i)
		}
		err, raw = records[i].ReadFrom(raw[:n+int(size)]), raw[n+int(size):]
	}
	return b, records, err
}

func describeRecord(b *kmsg.RecordBatch, rec *kmsg.Record) string {
	var out strings.Builder
	fmt.Fprintf(&out, "time %d, key %s, value %s", b.FirstTimestamp+rec.TimestampDelta64, summarize(rec.Key), summarize(rec.Value))
	for _, h := range rec.Headers {
		fmt.Fprintf(&out, ", header %s=%s", summarize([]byte(h.Key)), summarize(h.Value))
	}
	return out.String()
}
