package kafkaimport_test

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/kafkaimport"
	"github.com/quirelog/quire/status"
)

// serve makes the source return the given batches as the first n offsets of partition 0.
func (w *world) serve(n int, batches []byte) {
	for range n {
		w.send(kgo.StringRecord("placeholder"))
	}
	w.fake.ControlKey(kmsg.Fetch.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		w.fake.KeepControl()
		resp := req.ResponseKind().(*kmsg.FetchResponse)
		resp.Topics = []kmsg.FetchResponseTopic{{Partitions: []kmsg.FetchResponseTopicPartition{{RecordBatches: batches}}}}
		return resp, nil, true
	})
}

// batchAt encodes a batch with a record at each time. franz-go's producer cannot send all of them.
func batchAt(times ...int64) []byte {
	batch := kmsg.RecordBatch{Magic: 2, FirstTimestamp: times[0], NumRecords: int32(len(times)), LastOffsetDelta: int32(len(times) - 1)}
	for i, at := range times {
		r := kmsg.Record{OffsetDelta: int32(i), TimestampDelta64: at - times[0], Key: []byte("k")}
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		batch.Records = r.AppendTo(batch.Records)
	}
	b := batch.AppendTo(nil)
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

// messagesAt is batchAt for the format of Kafka 0.10.
func messagesAt(times ...int64) (set []byte) {
	for i, at := range times {
		b := (&kmsg.MessageV1{Offset: int64(i), Magic: 1, Timestamp: at, Key: []byte("k")}).AppendTo(nil)
		binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
		binary.BigEndian.PutUint32(b[12:], crc32.ChecksumIEEE(b[16:]))
		set = append(set, b...)
	}
	return set
}

func TestTimestampsAreKeptUpToTheYear9999(t *testing.T) {
	times := []int64{-1, time.Time{}.UnixMilli(), 9_223_372_036_855, 253_402_300_799_999}
	for _, encode := range []func(...int64) []byte{batchAt, messagesAt} {
		inAllModes(t, func(w *world) {
			w.serve(len(times), encode(times...))
			w.run(config{})
			w.run(config{})
			var got []int64
			for _, r := range w.read("orders", client.FromStart()) {
				got = append(got, r.Time.UnixMilli())
			}
			if !slices.Equal(got, times) {
				w.Errorf("the copy has the times %v, want %v", got, times)
			}
		})
	}
}

func TestLaterTimestampIsRejectedByName(t *testing.T) {
	for _, at := range []int64{253_402_300_800_000, math.MaxInt64} {
		inWorld(t, func(w *world) {
			w.serve(2, batchAt(1, at))
			_, err := w.try(config{})
			w.wantError(err, status.RecordTooLarge, fmt.Sprintf(`offset 1 of partition 0 of "orders": its timestamp %d is not`, at))
		})
	}
}

// The records exceed the source's max.message.bytes, which counts compressed bytes.
func TestLargeCompressedRecordsAreCopiedInBoundedSteps(t *testing.T) {
	inWorld(t, func(w *world) {
		const records, size = 4, 6 << 20
		producer := w.kafka(sourceAddress, kgo.ProducerBatchCompression(kgo.Lz4Compression()), kgo.ProducerBatchMaxBytes(size+1000))
		for range records {
			w.check(producer.ProduceSync(w.Context(), &kgo.Record{Value: make([]byte, size)}).FirstErr())
		}
		var totals []uint64
		w.run(config{Progress: func(s kafkaimport.Status) { totals = append(totals, s.Total) }})
		if totals = slices.Compact(totals); !slices.Equal(totals, []uint64{0, 3, 4}) {
			w.Errorf("the fetches led to the totals %v", totals)
		}
	})
}
