package kafka_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/kafka"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
)

func newBatch(producer int64, sequence int32, values ...string) *kmsg.RecordBatch {
	b := &kmsg.RecordBatch{Magic: 2, ProducerID: producer, FirstSequence: sequence, NumRecords: int32(len(values)), LastOffsetDelta: int32(len(values) - 1)}
	for i, v := range values {
		body := (&kmsg.Record{OffsetDelta: int32(i), Value: []byte(v)}).AppendTo(nil)[1:]
		b.Records = append(binary.AppendVarint(b.Records, int64(len(body))), body...)
	}
	return b
}

// seal encodes a batch with its length and checksum.
func seal(b *kmsg.RecordBatch) []byte {
	b.Length = int32(49 + len(b.Records))
	b.CRC = int32(crc32.Checksum(b.AppendTo(nil)[21:], crc32.MakeTable(crc32.Castagnoli)))
	return b.AppendTo(nil)
}

func encodeBatch(producer int64, sequence int32, values ...string) []byte {
	return seal(newBatch(producer, sequence, values...))
}

// produceRequest has the given batches for partitions 0, 1 and so on.
func produceRequest(topic string, batches ...[]byte) *kmsg.ProduceRequest {
	t := kmsg.ProduceRequestTopic{Topic: topic}
	for i, b := range batches {
		t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: int32(i), Records: b})
	}
	return &kmsg.ProduceRequest{Version: 9, Acks: -1, Topics: []kmsg.ProduceRequestTopic{t}}
}

func (c rawConn) produce(req *kmsg.ProduceRequest) kmsg.ProduceResponseTopicPartition {
	c.t.Helper()
	return roundTrip[*kmsg.ProduceResponse](c, req).Topics[0].Partitions[0]
}

// wantEnd checks the end offset of partition 0.
func (b *testBroker) wantEnd(topic string, want int) {
	b.t.Helper()
	if res := b.admin.Kafka().ListOffsets(b.t.Context(), []api.KafkaOffsetQuery{{Topic: topic, Time: api.KafkaLatest}})[0]; res.Err != nil || res.Offset != int64(want) {
		b.t.Errorf("the partition ends at %d (%v), want %d", res.Offset, res.Err, want)
	}
}

func TestBadBatchIsRejectedAndStoresNothing(t *testing.T) {
	changed := func(change func(*kmsg.RecordBatch)) []byte {
		b := newBatch(-1, -1, "a", "b")
		change(b)
		return seal(b)
	}
	damaged := encodeBatch(-1, -1, "a")
	damaged[len(damaged)-2]++
	var bomb bytes.Buffer
	z, _ := gzip.NewWriterLevel(&bomb, gzip.BestSpeed)
	_, _ = z.Write(make([]byte, 1<<20))
	check(t, z.Close())
	cases := map[string]struct {
		batch []byte
		want  error
	}{
		"damaged":           {damaged, kerr.CorruptMessage},
		"null":              {nil, kerr.InvalidRecord},
		"two batches":       {slices.Repeat(encodeBatch(-1, -1, "a"), 2), kerr.InvalidRecord},
		"truncated record":  {changed(func(b *kmsg.RecordBatch) { b.Records = b.Records[:len(b.Records)-1] }), kerr.InvalidRecord},
		"old format":        {changed(func(b *kmsg.RecordBatch) { b.Magic = 1 }), kerr.UnsupportedForMessageFormat},
		"transactional":     {changed(func(b *kmsg.RecordBatch) { b.Attributes = 0x10 }), kerr.TransactionalIDAuthorizationFailed},
		"control":           {changed(func(b *kmsg.RecordBatch) { b.Attributes = 0x30 }), kerr.InvalidRecord},
		"nanoseconds":       {changed(func(b *kmsg.RecordBatch) { b.FirstTimestamp = 1e18 }), kerr.InvalidTimestamp},
		"expands to 1 GiB":  {changed(func(b *kmsg.RecordBatch) { b.Attributes, b.Records = 1, bytes.Repeat(bomb.Bytes(), 1024) }), kerr.MessageTooLarge},
		"large value":       {encodeBatch(-1, -1, "a", string(make([]byte, 1<<20+1))), kerr.MessageTooLarge},
		"large batch":       {make([]byte, 13<<20), kerr.MessageTooLarge},
		"negative sequence": {encodeBatch(1, -1, "a"), kerr.InvalidRecord},
	}
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 2)
		c := b.dial()
		for name, tc := range cases {
			got := roundTrip[*kmsg.ProduceResponse](c, produceRequest("t", tc.batch, encodeBatch(-1, -1, "fine"))).Topics[0].Partitions
			wantCode(t, name, got[0].ErrorCode, tc.want)
			wantCode(t, "the partition after "+name, got[1].ErrorCode, nil)
		}
		b.wantEnd("t", 0)
	})
}

// Java's producer answers MESSAGE_TOO_LARGE by splitting the batch at batch.size, which a small batch survives unchanged.
func TestLimitThatKafkaLacksNamesItsRecord(t *testing.T) {
	records := map[string]kmsg.Record{
		"key":          {Key: make([]byte, record.MaxKey+1)},
		"headers":      {Headers: make([]kmsg.Header, record.MaxHeaders+1)},
		"header bytes": {Headers: []kmsg.Header{{Key: "h", Value: make([]byte, record.MaxKafkaHeaderBytes)}}},
	}
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		c := b.dial()
		for name, r := range records {
			batch := newBatch(-1, -1, "a", "b")
			body := r.AppendTo(nil)[1:] // without its length, which is still 0
			batch.Records = append(binary.AppendVarint(batch.Records, int64(len(body))), body...)
			batch.NumRecords, batch.LastOffsetDelta = 3, 2
			got := c.produce(produceRequest("t", seal(batch)))
			if wantCode(t, name, got.ErrorCode, kerr.InvalidRecord); len(got.ErrorRecords) != 1 || got.ErrorRecords[0].RelativeOffset != 2 || !strings.Contains(*got.ErrorMessage, name[:3]) {
				t.Errorf("%s: got %+v, %s", name, got, *got.ErrorMessage)
			}
		}
	})
}

func TestOversizedRequestClosesConnectionWithoutAllocating(t *testing.T) {
	header := func(key kmsg.Key, version int16, body ...byte) []byte {
		frame := []byte{0, 0, 0, 0, 0, byte(key), 0, byte(version), 0, 0, 0, 7, 0xff, 0xff}
		binary.BigEndian.PutUint32(frame, uint32(len(frame)-4+len(body)))
		return append(frame, body...)
	}
	manyEmpty := append(binary.BigEndian.AppendUint32(nil, 150_000), make([]byte, 900_000)...)
	frames := map[string][]byte{
		"1 GiB":                 {0x40, 0, 0, 0},
		"a negative size":       {0xff, 0xff, 0xff, 0xff},
		"a large Metadata":      header(kmsg.Metadata, 1, make([]byte, 3<<20)...),
		"many names":            header(kmsg.Metadata, 1, manyEmpty...),
		"a count without names": header(kmsg.Metadata, 1, 0x7f, 0xff, 0xff, 0xff),
		"many topics":           header(kmsg.Produce, 2, append([]byte{0, 1, 0, 0, 0, 0}, manyEmpty...)...),
		"an unknown key":        header(250, 0),
	}
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		for name, frame := range frames {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			c := b.dial()
			go func() { _, _ = c.Write(frame) }()
			if d := c.awaitClose(); d > time.Second {
				t.Errorf("%s: closed after %s", name, d)
			}
			runtime.ReadMemStats(&after)
			if n := after.TotalAlloc - before.TotalAlloc; n > 4<<20 {
				t.Errorf("%s: a frame of %d bytes allocated %d", name, len(frame), n)
			}
		}
	})
}

func TestProduceRequestMayExceedMemoryShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t, func(_ *node.Config, cfg *kafka.Config) { cfg.MemoryBytes = 1 << 20 })
		b.partitioned("t", 16)
		req := produceRequest("t", slices.Repeat([][]byte{encodeBatch(-1, -1, string(make([]byte, 200<<10)))}, 16)...)
		for _, p := range roundTrip[*kmsg.ProduceResponse](b.dial(), req).Topics[0].Partitions {
			wantCode(t, fmt.Sprint("partition ", p.Partition), p.ErrorCode, nil)
		}
		b.readTopic("t", 16)
	})
}

func TestPipelinedProduceRequestsShareSyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := faultfs.New(faultfs.Config{})
		b := startBroker(t, func(cfg *node.Config, _ *kafka.Config) { cfg.FS = fs })
		b.partitioned("t", 1)
		c := b.dial()
		c.produce(produceRequest("t", encodeBatch(1, 0, "first")))
		release := fs.HoldSyncs()
		const requests = 5
		for i := range int32(requests) {
			c.send(produceRequest("t", encodeBatch(1, i+1, "next")))
		}
		synctest.Wait()
		if held, least := b.server.MemoryInUse(), int64(requests*2*320); held < least {
			t.Errorf("the server holds %d bytes, so it has not started all requests", held)
		}
		release()
		for i := range int64(requests) {
			resp := kmsg.ProduceResponse{Version: 9}
			if c.receive(&resp); resp.Topics[0].Partitions[0].BaseOffset != i+1 {
				t.Errorf("response %d: %+v", i, resp)
			}
		}
	})
}

func TestSequenceErrorsHaveKafkaCodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		c := b.dial()
		bumped := newBatch(1, 0, "a")
		bumped.ProducerEpoch = 1
		wantCode(t, "epoch 0", c.produce(produceRequest("t", encodeBatch(1, 0, "a"))).ErrorCode, nil)
		wantCode(t, "a gap", c.produce(produceRequest("t", encodeBatch(1, 5, "a"))).ErrorCode, kerr.OutOfOrderSequenceNumber)
		wantCode(t, "epoch 1", c.produce(produceRequest("t", seal(bumped))).ErrorCode, nil)
		wantCode(t, "epoch 0 again", c.produce(produceRequest("t", encodeBatch(1, 1, "a"))).ErrorCode, kerr.InvalidProducerEpoch)
		b.wantEnd("t", 2)
	})
}

func TestProduceWithoutAcksGetsNoResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		c, silent := b.dial(), produceRequest("t", encodeBatch(-1, -1, "a"))
		silent.Acks, silent.Version = 0, 3
		c.send(silent)
		if res := c.produce(produceRequest("t", encodeBatch(-1, -1, "b"))); res.BaseOffset != 1 {
			t.Errorf("got %+v", res)
		}
	})
}

// The disk stalls while several connections send more than the partition's replication backlog holds.
func TestBurstBeyondBacklogIsStoredInOrder(t *testing.T) {
	const connections, batches, valueBytes = 6, 12, 700 << 10
	value := make([]byte, valueBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	synctest.Test(t, func(t *testing.T) {
		fs := faultfs.New(faultfs.Config{})
		b := startBroker(t, func(cfg *node.Config, _ *kafka.Config) { cfg.FS = fs })
		b.partitioned("t", 1)
		b.dial().produce(produceRequest("t", encodeBatch(-1, -1, "first")))
		release := fs.HoldSyncs()
		var senders sync.WaitGroup
		for n := range connections {
			senders.Go(func() {
				c := b.dial()
				defer c.Close() // with acks=0, a client need not wait for anything
				for i := range batches {
					text := fmt.Sprintf("%d %02d %s", n, i, value)
					req := produceRequest("t", encodeBatch(-1, -1, text))
					if n == 0 {
						req = produceRequest("t", encodeBatch(9, int32(i), text))
					}
					req.Acks = 0
					c.send(req)
				}
			})
		}
		virtual.Sleep(3 * time.Second)
		release()
		senders.Wait()
		virtual.Sleep(time.Second)
		b.wantEnd("t", 1+connections*batches)
		next := map[byte]int{}
		for _, r := range b.readTopic("t", 1+connections*batches)[1:] {
			if want := fmt.Sprintf("%02d", next[r.Value[0]]); string(r.Value[2:4]) != want {
				t.Fatalf("connection %c: batch %s is stored in place of %s", r.Value[0], r.Value[2:4], want)
			}
			next[r.Value[0]]++
		}
	})
}

func TestShutdownStoresBatchesThatWereSentWithoutAcks(t *testing.T) {
	const batches = 5 * 128 // several times the requests that a connection has in flight
	synctest.Test(t, func(t *testing.T) {
		fs := faultfs.New(faultfs.Config{})
		b := startBroker(t, func(cfg *node.Config, _ *kafka.Config) { cfg.FS = fs })
		b.partitioned("t", 1)
		c, req := b.dial(), produceRequest("t", encodeBatch(-1, -1, "a"))
		req.Acks = 0
		release := fs.HoldSyncs()
		go func() { _, _ = c.Write(slices.Repeat(frameOf(req), batches)) }()
		time.AfterFunc(7*time.Second, release)
		virtual.Sleep(time.Second)
		start := time.Now()
		check(t, b.server.Shutdown(t.Context()))
		if b.wantEnd("t", batches); time.Since(start) > 8*time.Second {
			t.Errorf("a client that sends nothing more has delayed the shutdown to %v", time.Since(start))
		}
	})
}

func TestShutdownLogsProducerWithoutAcksThatKeepsSending(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		b := startBroker(t, func(_ *node.Config, cfg *kafka.Config) { cfg.Log = slog.New(slog.NewTextHandler(&log, nil)) })
		b.partitioned("t", 1)
		c, req := b.dial(), produceRequest("t", encodeBatch(-1, -1, "a"))
		req.Acks = 0
		var producer sync.WaitGroup
		producer.Go(func() {
			for err := error(nil); err == nil; time.Sleep(100 * time.Millisecond) {
				_, err = c.Write(frameOf(req))
			}
		})
		virtual.Sleep(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if b.server.Shutdown(ctx) == nil {
			t.Error("the shutdown has stopped reading before its deadline")
		}
		if producer.Wait(); !strings.Contains(log.String(), "its unread records are lost") {
			t.Errorf("the log does not report the loss: %s", &log)
		}
	})
}

func TestFailedBatchWithoutAcksClosesConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, req := startBroker(t).dial(), produceRequest("missing", encodeBatch(-1, -1, "a"))
		req.Acks = 0
		if c.send(req); c.awaitClose() > time.Second {
			t.Error("the client cannot notice that its batch is lost")
		}
	})
}
