package kafka_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
)

// partitioned creates a topic that Kafka clients can use.
func (b *testBroker) partitioned(name string, partitions int) {
	b.t.Helper()
	_, err := b.admin.Admin().CreateTopic(b.t.Context(), name, api.LogTopic, map[string]string{"partitions": fmt.Sprint(partitions)})
	check(b.t, err)
}

// readTopic returns the first n records of a topic.
func (b *testBroker) readTopic(topic string, n int, opts ...kgo.Opt) (records []*kgo.Record) {
	b.t.Helper()
	c := b.client(append(opts, kgo.ConsumeTopics(topic))...)
	defer c.Close()
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Minute)
	defer cancel()
	for len(records) < n {
		fetches := c.PollFetches(ctx)
		check(b.t, fetches.Err())
		records = append(records, fetches.Records()...)
	}
	return records
}

func TestRecordsKeepTheirContentAndOffsetsWithEveryCompression(t *testing.T) {
	codecs := map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	}
	type content struct {
		Key, Value []byte
		Headers    []kgo.RecordHeader
		Millis     int64
	}
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		for topic, codec := range codecs {
			b.partitioned(topic, 3)
			sent := []*kgo.Record{
				{Key: []byte("tombstone")},
				{},
				{Key: []byte{}, Value: []byte{}, Timestamp: time.UnixMilli(12345)},
				{Value: []byte("v"), Headers: []kgo.RecordHeader{{Key: "null"}, {Key: "empty", Value: []byte{}}, {Key: "empty", Value: []byte("again")}}},
				{Value: make([]byte, 900<<10)},
			}
			for i := range 300 {
				sent = append(sent, &kgo.Record{Key: fmt.Append(nil, i), Value: bytes.Repeat(fmt.Append(nil, i), 50)})
			}
			producer := b.client(kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(codec))
			check(t, producer.ProduceSync(t.Context(), sent...).FirstErr())
			byPlace := func(records []*kgo.Record) map[[2]int64]content {
				m := map[[2]int64]content{}
				for _, r := range records {
					m[[2]int64{int64(r.Partition), r.Offset}] = content{r.Key, r.Value, append([]kgo.RecordHeader{}, r.Headers...), r.Timestamp.UnixMilli()}
				}
				return m
			}
			want, got := byPlace(sent), byPlace(b.readTopic(topic, len(sent)))
			if len(want) != len(sent) || !reflect.DeepEqual(want, got) {
				t.Errorf("%s: %d records at %d offsets: %.2000s", topic, len(sent), len(want), cmp.Diff(want, got))
			}
		}
	})
}

func TestBatchBeyondNativeLimitIsStoredInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		values := make([]string, 20_000)
		for i := range values {
			values[i] = fmt.Sprint(i)
		}
		c, req := b.dial(), produceRequest("t", encodeBatch(1, 0, values...))
		for range 2 { // the second is a retry
			if res := c.produce(req); res.ErrorCode != 0 || res.BaseOffset != 0 {
				t.Fatalf("got %+v", res)
			}
		}
		for i, r := range b.readTopic("t", len(values)) {
			if r.Offset != int64(i) || string(r.Value) != values[i] {
				t.Fatalf("record %d is %q at offset %d", i, r.Value, r.Offset)
			}
		}
		b.wantEnd("t", len(values))
	})
}

func TestBatchThatFitsOnlyCompressedIsFetchedCompressed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 100 << 10
		b := startBroker(t)
		b.partitioned("t", 1)
		random := make([]byte, 2*limit)
		_, _ = rand.Read(random)
		values := [][]byte{make([]byte, limit/2), bytes.Repeat([]byte("text"), 2*limit), append(random, make([]byte, limit)...)}
		producer := b.client(kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(kgo.ZstdCompression()))
		for _, v := range values {
			check(t, producer.ProduceSync(t.Context(), &kgo.Record{Value: v}).FirstErr())
		}
		// The first batch fits anyway, and the last cannot fit.
		wantCodecs := []uint8{0, uint8(kgo.CodecGzip), 0}
		withoutZstd := kversion.Stable()
		withoutZstd.SetMaxKeyVersion(kmsg.Fetch.Int16(), 9)
		for i, r := range b.readTopic("t", len(values), kgo.FetchMaxPartitionBytes(limit), kgo.MaxVersions(withoutZstd)) {
			if !bytes.Equal(r.Value, values[i]) || r.Attrs.CompressionType() != wantCodecs[i] {
				t.Errorf("record %d has %d bytes and codec %d, want %d and %d", i, len(r.Value), r.Attrs.CompressionType(), len(values[i]), wantCodecs[i])
			}
		}
	})
}

func fetchRequest(topic string, offset int64, wait time.Duration) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MinBytes, req.MaxWaitMillis = 12, 1, int32(wait.Milliseconds())
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{{FetchOffset: offset, PartitionMaxBytes: 1 << 20}}}}
	return req
}

func TestFullFetchMayHaveAnySessionID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		c, req := b.dial(), fetchRequest("t", 0, 0)
		c.produce(produceRequest("t", encodeBatch(-1, -1, "value")))
		for _, session := range [][2]int32{{-1, -1}, {7, -1}, {7, 0}, {0, 0}} {
			req.SessionID, req.SessionEpoch = session[0], session[1]
			if resp := roundTrip[*kmsg.FetchResponse](c, req); len(resp.Topics) != 1 || len(resp.Topics[0].Partitions[0].RecordBatches) == 0 || resp.SessionID != 0 {
				t.Errorf("session and epoch %v: got %+v", session, resp)
			}
		}
		req.SessionID, req.SessionEpoch = 7, 1
		wantCode(t, "an incremental fetch", roundTrip[*kmsg.FetchResponse](c, req).ErrorCode, kerr.FetchSessionIDNotFound)
	})
}

func TestFetchByIDNoticesRecreatedTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		c, req := b.dial(), fetchRequest("", 0, 20*time.Second)
		c.produce(produceRequest("t", encodeBatch(-1, -1, "old")))
		req.Version, req.Topics[0].TopicID = 13, c.describe("t", false).TopicID
		got := roundTrip[*kmsg.FetchResponse](c, req).Topics[0]
		if got.TopicID != req.Topics[0].TopicID || !bytes.Contains(got.Partitions[0].RecordBatches, []byte("old")) {
			t.Errorf("got %+v", got)
		}
		deletion := &kmsg.DeleteTopicsRequest{Version: 6, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: got.TopicID}}}
		wantCode(t, "the deletion", roundTrip[*kmsg.DeleteTopicsResponse](c, deletion).Topics[0].ErrorCode, nil)
		b.partitioned("t", 1)
		c.produce(produceRequest("t", encodeBatch(-1, -1, "new")))
		start := time.Now()
		wantCode(t, "the old ID", roundTrip[*kmsg.FetchResponse](c, req).Topics[0].Partitions[0].ErrorCode, kerr.UnknownTopicID)
		if d := time.Since(start); d > time.Second {
			t.Errorf("the error took %s", d)
		}
	})
}

func TestFetchWaitsForNativeWriterWithoutHoldingMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		c := b.dial()
		c.produce(produceRequest("t", encodeBatch(-1, -1, string(make([]byte, 500<<10)))))
		synctest.Wait()
		idle := b.server.MemoryInUse()
		roundTrip[*kmsg.FetchResponse](c, fetchRequest("t", 0, 0)) // the consumer now counts as behind
		c.send(fetchRequest("t", 1, 20*time.Second))
		virtual.Sleep(time.Second)
		if n := b.server.MemoryInUse() - idle; n != 0 {
			t.Errorf("a waiting fetch holds %d bytes", n)
		}
		start := time.Now()
		_, err := b.admin.Log().Append(t.Context(), "t", &record.Record{Value: []byte("native"), Time: start}, api.WriteOptions{})
		check(t, err)
		resp := kmsg.FetchResponse{Version: 12}
		c.receive(&resp)
		if p := resp.Topics[0].Partitions[0]; !bytes.Contains(p.RecordBatches, []byte("native")) || p.HighWatermark != 2 || time.Since(start) > time.Second {
			t.Errorf("after %s: %+v", time.Since(start), p)
		}
	})
}

func TestDeleteRecordsMovesStartOfPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		c := b.dial()
		c.produce(produceRequest("t", encodeBatch(-1, -1, "a", "b", "c")))
		deleted := roundTrip[*kmsg.DeleteRecordsResponse](c, &kmsg.DeleteRecordsRequest{Version: 2, Topics: []kmsg.DeleteRecordsRequestTopic{
			{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 2}, {Offset: 9}}},
		}}).Topics[0].Partitions
		if deleted[0].ErrorCode != 0 || deleted[0].LowWatermark != 2 {
			t.Errorf("got %+v", deleted[0])
		}
		wantCode(t, "deleting beyond the end", deleted[1].ErrorCode, kerr.OffsetOutOfRange)
		for _, offset := range []int64{1, 4} {
			p := roundTrip[*kmsg.FetchResponse](c, fetchRequest("t", offset, 0)).Topics[0].Partitions[0]
			wantCode(t, fmt.Sprint("fetching offset ", offset), p.ErrorCode, kerr.OffsetOutOfRange)
		}
		if got := b.readTopic("t", 1); len(got) != 1 || got[0].Offset != 2 || string(got[0].Value) != "c" {
			t.Errorf("got %+v", got[0])
		}
	})
}

func TestShutdownAnswersLongPollAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		c := b.dial()
		c.send(fetchRequest("t", 0, 20*time.Second))
		synctest.Wait()
		start := time.Now()
		go func() { _ = b.server.Shutdown(context.Background()) }()
		c.receive(&kmsg.FetchResponse{Version: 12})
		if c.awaitClose(); time.Since(start) > time.Second {
			t.Errorf("closed after %s", time.Since(start))
		}
	})
}
