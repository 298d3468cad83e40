package kafka_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/kafkarecords"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/kafka"
	"github.com/quirelog/quire/internal/server/native"
	"github.com/quirelog/quire/status"
)

func orderEvents(from, to int) (values []string) {
	for i := from; i < to; i++ {
		values = append(values, fmt.Sprintf(`{"event":"order-placed","currency":"EUR","channel":"web","order":%d}`, i))
	}
	return values
}

// compressed returns the records from..to-1 of an idempotent producer.
func compressed(t *testing.T, codec kafkarecords.Codec, from, to int) *kmsg.RecordBatch {
	b := newBatch(1, int32(from), orderEvents(from, to)...)
	var err error
	b.Records, err = codec.Compress(b.Records)
	check(t, err)
	b.Attributes = int16(codec)
	return b
}

func (c rawConn) mustProduce(b *kmsg.RecordBatch) {
	c.t.Helper()
	if res := c.produce(produceRequest("t", seal(b))); res.ErrorCode != 0 || res.BaseOffset != int64(b.FirstSequence) {
		c.t.Fatalf("got %+v", res)
	}
}

func (c rawConn) fetchBatches(req *kmsg.FetchRequest) (batches []kmsg.RecordBatch) {
	c.t.Helper()
	for rest := roundTrip[*kmsg.FetchResponse](c, req).Topics[0].Partitions[0].RecordBatches; len(rest) > 0; {
		var b kmsg.RecordBatch
		check(c.t, b.ReadFrom(rest))
		batches, rest = append(batches, b), rest[12+b.Length:]
	}
	return batches
}

func (b *testBroker) nativeClient() *client.Client {
	server, err := native.New(api.New(api.Config{Backend: api.NodeBackend(b.node), Eraser: b.node.Eraser}), native.Config{})
	check(b.t, err)
	ln := b.network.Listen("broker:7420")
	go func() { _ = server.Serve(ln) }()
	c, err := client.Dial(b.t.Context(), "broker:7420", client.WithDialer(b.network.Dial))
	check(b.t, err)
	b.t.Cleanup(func() {
		_ = c.Close()
		check(b.t, server.Shutdown(context.Background()))
	})
	return c
}

func hasPinned(t *testing.T, n *node.Broker, f feature.Feature) bool {
	res, err := n.Topics.Propose(t.Context(), catalog.PinLevel{Level: f.Level()})
	check(t, err)
	return res.Repeated
}

func TestCompressedBatchIsFetchedAsSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		c := b.dial()
		var sent []*kmsg.RecordBatch
		for i, codec := range []kafkarecords.Codec{kafkarecords.Zstd, kafkarecords.Gzip, kafkarecords.None, kafkarecords.Snappy, kafkarecords.LZ4} {
			sent = append(sent, compressed(t, codec, 100*i, 100*i+100))
			c.mustProduce(sent[i])
		}
		if !hasPinned(t, b.node, feature.KafkaForm) {
			t.Error("older nodes can still join")
		}
		same := func(got kmsg.RecordBatch, want *kmsg.RecordBatch) bool {
			return got.FirstOffset == int64(want.FirstSequence) && got.Attributes == want.Attributes && bytes.Equal(got.Records, want.Records)
		}
		if got := c.fetchBatches(fetchRequest("t", 30, 0)); !slices.EqualFunc(got, sent, same) {
			t.Errorf("got %d batches that differ from those sent", len(got))
		}
		old := fetchRequest("t", 0, 0)
		old.Version = 9
		if got := c.fetchBatches(old); got[0].Attributes != 0 || got[0].NumRecords != 100 || !slices.EqualFunc(got[1:], sent[1:], same) {
			t.Errorf("a client without zstd got the attributes %d", got[0].Attributes)
		}
		_, err := b.admin.Kafka().DeleteRecords(t.Context(), "t", 0, 30)
		check(t, err)
		if got := c.fetchBatches(fetchRequest("t", 30, 0))[0]; got.FirstOffset != 30 || got.NumRecords != 70 || got.Attributes != sent[0].Attributes {
			t.Errorf("after a trim: got %d records at offset %d with the attributes %d", got.NumRecords, got.FirstOffset, got.Attributes)
		}
	})
}

func TestFetchLimitsCountSentBytes(t *testing.T) {
	for _, codec := range []kafkarecords.Codec{kafkarecords.None, kafkarecords.Zstd} {
		synctest.Test(t, func(t *testing.T) {
			b := startBroker(t)
			b.partitioned("t", 1)
			c, sizes := b.dial(), []int32{0}
			for i := range 4 {
				sent := compressed(t, codec, 100*i, 100*i+100)
				c.mustProduce(sent)
				sizes = append(sizes, sizes[i]+int32(len(seal(sent))))
			}
			for limit, want := range map[int32]int{1: 1, sizes[3] - 1: 2, sizes[3]: 3} {
				whole, part := fetchRequest("t", 0, 0), fetchRequest("t", 0, 0)
				whole.MaxBytes, part.Topics[0].Partitions[0].PartitionMaxBytes = limit, limit
				if n, m := len(c.fetchBatches(whole)), len(c.fetchBatches(part)); n != want || m != want {
					t.Errorf("codec %d: %d of %d bytes are %d and %d batches, want %d", codec, limit, sizes[3], n, m, want)
				}
			}
			for least, want := range map[int32]time.Duration{sizes[4]: 0, sizes[4] + 1: time.Second} {
				req, start := fetchRequest("t", 0, time.Second), time.Now()
				req.MinBytes = least
				if n := len(b.dial().fetchBatches(req)); n != 4 || time.Since(start) != want {
					t.Errorf("codec %d: a fetch of at least %d of %d bytes got %d batches after %v", codec, least, sizes[4], n, time.Since(start))
				}
			}
		})
	}
}

// Released clients reject every batch whose version is not 1.
func TestNativeReadersGetOnlyFirstBatchVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, total = 6000, 4 * 6000
		b, ctx := startBroker(t), t.Context()
		b.partitioned("t", 1)
		c := b.dial()
		for i := range total / size {
			c.mustProduce(compressed(t, kafkarecords.Gzip+kafkarecords.Codec(i), size*i, size*i+size))
		}
		readAll := func(what string, next func(cursor string) (api.Delivery, error)) (size int) {
			var got []string
			for cursor := ""; len(got) < total; {
				d, err := next(cursor)
				check(t, err)
				if slices.ContainsFunc(d.Slices, func(s logreader.Slice) bool { return batch.InKafkaForm(s.Batch) }) {
					t.Fatalf("%s got the Kafka form", what)
				}
				check(t, d.Each(new(batch.Reader), func(v *batch.View, _ int) error { got = append(got, string(v.Value)); return nil }))
				cursor, size = d.Cursor, size+api.DeliveryBytes(&d)
				d.Release()
			}
			if !slices.Equal(got, orderEvents(0, total)) {
				t.Errorf("%s got other records", what)
			}
			return size
		}
		fetchAll := func(req api.FetchRequest) int {
			return readAll(fmt.Sprintf("%+v", req), func(cursor string) (api.Delivery, error) {
				if req.Topic = "t"; cursor != "" {
					req.Start = api.Start{Kind: api.StartCursor, Cursor: cursor}
				}
				return b.admin.Log().Fetch(ctx, req)
			})
		}
		if plain, small := fetchAll(api.FetchRequest{}), fetchAll(api.FetchRequest{Compression: batch.S2}); plain > total*100 || small > plain/3 {
			t.Errorf("a replay takes %d bytes, and %d with S2", plain, small)
		}
		fetchAll(api.FetchRequest{MaxRecords: 1000})
		fetchAll(api.FetchRequest{MaxRecords: 8000})
		sub, err := b.admin.Log().Subscribe(ctx, api.SubscribeRequest{Topic: "t"})
		check(t, err)
		defer sub.Close()
		sub.Grant(total, 1<<30)
		readAll("a subscription", func(string) (api.Delivery, error) { return sub.Next(ctx) })
	})
}

func TestNativeClientCannotStoreUnvalidatedKafkaForm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx := startBroker(t), t.Context()
		b.partitioned("t", 1)
		form := func(highestMillis int64) []byte {
			var meter batch.KafkaMeter
			meter.Add(&batch.Record{Value: []byte(orderEvents(0, 1)[0])})
			return meter.Finish(&batch.KafkaSection{
				Codec: kafkarecords.LZ4, Size: len(newBatch(1, 0, orderEvents(0, 1)...).Records), HighestMillis: highestMillis,
				Data: compressed(t, kafkarecords.LZ4, 0, 1).Records,
			})
		}
		admin := b.nativeClient().Admin()
		if err := admin.RestoreBatch(ctx, "t", 0, form(1)); status.CodeOf(err) != status.BatchCorrupt {
			t.Errorf("a restore with a wrong highest time returned %v", err)
		}
		b.admin.Log().Produce(ctx, api.ProduceRequest{Topic: "t", Batch: form(0)}, func(_ api.AppendResult, err error) {
			if err == nil {
				t.Error("an ordinary append took the Kafka form")
			}
		})
		synctest.Wait()
		b.wantEnd("t", 0)
		check(t, admin.RestoreBatch(ctx, "t", 0, form(0)))
		if b.wantEnd("t", 1); !hasPinned(t, b.node, feature.KafkaForm) {
			t.Error("older nodes can still join")
		}
	})
}

// levelBackend reports another feature level than the broker's own.
type levelBackend struct {
	api.StateBackend
	level feature.Level
}

func (b *levelBackend) Level() feature.Level { return b.level }

func TestKafkaFormAwaitsUpgradeAndRetriesSpanIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		backend := api.NodeBackend(b.node)
		cluster := &levelBackend{backend.State, feature.Partitions.Level()}
		backend.State = cluster
		server, err := kafka.New(kafka.Config{Address: address, Service: api.New(api.Config{Backend: backend})})
		check(t, err)
		ln := b.network.Listen("other:9092")
		go func() { _ = server.Serve(ln) }()
		defer func() { check(t, server.Shutdown(context.Background())) }()
		nc, err := b.network.Dial(t.Context(), "tcp", "other:9092")
		check(t, err)
		defer nc.Close()

		const n = batch.MaxRecords + 1 // two pieces
		first, second := compressed(t, kafkarecords.LZ4, 0, n), compressed(t, kafkarecords.LZ4, n, n+100)
		before, after := rawConn{t, nc}, b.dial()
		wantCode(t, "LogAppendTime", before.create(creation("timed", 1, "message.timestamp.type=LogAppendTime")).ErrorCode, kerr.InvalidConfig)
		before.mustProduce(first)
		after.mustProduce(first)
		after.mustProduce(second)
		before.mustProduce(second)
		b.wantEnd("t", n+100)
		req := fetchRequest("t", 0, 0)
		req.Topics[0].Partitions[0].PartitionMaxBytes = 8 << 20
		if got := after.fetchBatches(req); got[0].Attributes != 0 {
			t.Errorf("a batch from before the upgrade has the attributes %d", got[0].Attributes)
		}
		if got := after.fetchBatches(fetchRequest("t", n, 0)); got[0].Attributes != second.Attributes {
			t.Errorf("a batch from after the upgrade has the attributes %d", got[0].Attributes)
		}
	})
}
