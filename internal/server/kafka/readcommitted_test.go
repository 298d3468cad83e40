//go:build ci

package kafka_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/server/kafka"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
)

// openTxn writes to partition 0 of the topic "t" in a new transaction, and returns the function that ends it. A value's first letter is its key.
func (b *testBroker) openTxn(values ...string) (end func(kgo.TransactionEndTry)) {
	c := b.client(kgo.TransactionalID(values[0]), kgo.TransactionTimeout(10*time.Hour), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	check(b.t, c.BeginTransaction())
	for _, v := range values {
		check(b.t, c.ProduceSync(b.t.Context(), &kgo.Record{Topic: "t", Key: []byte(v[:1]), Value: []byte(v)}).FirstErr())
	}
	return func(how kgo.TransactionEndTry) {
		check(b.t, c.EndTransaction(b.t.Context(), how))
		c.Close()
	}
}

func wantStream(t *testing.T, c *client.Client, from client.From, want string) {
	t.Helper()
	if got := strings.Join(slices.Sorted(slices.Values(fetchAll(t, c, from))), " "); got != want {
		t.Errorf("a stream got %q, want %q", got, want)
	}
}

// wantFetched fetches partition 0 at an isolation level, and checks the values, the consumer's next offset and the stable offset.
func (b *testBroker) wantFetched(level int8, want string, next, stable int64) {
	b.t.Helper()
	req := fetchRequest("t", 0, 0)
	req.IsolationLevel = level
	p := &roundTrip[*kmsg.FetchResponse](b.dial(), req).Topics[0].Partitions[0]
	fetched, at := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{IsolationLevel: kgo.ReadCommitted()}, p, kgo.DefaultDecompressor(), nil)
	var values [][]byte
	for _, r := range fetched.Records {
		values = append(values, r.Value)
	}
	if got := string(bytes.Join(values, []byte(" "))); fetched.Err != nil || got != want || at != next || p.LastStableOffset != stable {
		b.t.Errorf("level %d: got %q up to %d, stable %d, %v; want %q up to %d, stable %d", level, got, at, p.LastStableOffset, fetched.Err, want, next, stable)
	}
}

func TestIsolationLevelsOfFetchAndListOffsets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		b.openTxn("a")(kgo.TryCommit)
		virtual.Sleep(time.Second)
		began, end := time.Now().UnixMilli(), b.openTxn("b")
		b.openTxn("c")(kgo.TryCommit)
		b.openTxn("d")(kgo.TryAbort)
		b.wantFetched(0, "a b c d", 4, 1)
		b.wantFetched(1, "a", 1, 1)
		for query, want := range map[[2]int64]int64{{0, -1}: 4, {1, -1}: 1, {0, began}: 1, {1, began}: -1, {1, 0}: 0} {
			req := &kmsg.ListOffsetsRequest{Version: 7, IsolationLevel: int8(query[0]), Topics: []kmsg.ListOffsetsRequestTopic{
				{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: query[1]}}},
			}}
			if got := roundTrip[*kmsg.ListOffsetsResponse](b.dial(), req).Topics[0].Partitions[0]; got.Offset != want || got.ErrorCode != 0 {
				t.Errorf("level and time %v: got %+v, want %d", query, got, want)
			}
		}
		end(kgo.TryAbort)
		b.wantFetched(1, "a c", 4, 4)
	})
}

func TestKafkaGroupResetStopsAtOpenTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		b.openTxn("a")(kgo.TryCommit)
		defer b.openTxn("b")(kgo.TryCommit)
		virtual.Sleep(time.Second)
		group, later := b.nativeClient().KafkaGroup("t", "g"), time.Now()
		b.openTxn("c")(kgo.TryCommit)
		for name, c := range map[string]struct {
			reset client.KafkaReset
			want  int64
		}{
			"the end":                {client.KafkaReset{To: client.FromEnd()}, 1},
			"a stable record's time": {client.KafkaReset{To: client.FromTime(later.Add(-time.Hour))}, 0},
			"a held record's time":   {client.KafkaReset{To: client.FromTime(later)}, 1},
			"the future":             {client.KafkaReset{To: client.FromTime(later.Add(time.Hour))}, 1},
			"the high watermark":     {client.KafkaReset{Offset: new(int64(3))}, 3},
		} {
			if got, err := group.Reset(t.Context(), c.reset); err != nil || got.Partitions[0].Offset != c.want {
				t.Errorf("a reset to %s returned %+v, %v; want offset %d", name, got, err, c.want)
			}
		}
	})
}

func TestTransactionsFeedNativeReadersOnEveryNode(t *testing.T) {
	for _, replicas := range []string{"1", "3"} {
		synctest.Test(t, func(t *testing.T) {
			nodes, ctx := startCluster(t), t.Context()
			b, clients := nodes[0], []*client.Client{nodes[0].nativeClient(), nodes[1].nativeClient(), nodes[2].nativeClient()}
			_, err := clients[0].Admin().CreateTopic(ctx, "t", client.TopicConfig{Settings: client.TopicSettings{"partitions": "1", "replicas": replicas}})
			check(t, err)
			group, queue := shareTopic(t, clients[1])
			b.openTxn("a")(kgo.TryCommit)
			commit, abort := b.openTxn("b", "c"), b.openTxn("x", "y")
			b.growTo(2)
			for _, v := range strings.Fields("d e f g") {
				_, err = clients[0].Produce(ctx, "t", record.Record{Key: []byte(v), Value: []byte(v)})
				check(t, err)
			}
			abort(kgo.TryAbort)
			var ends []client.From
			for _, c := range clients {
				end, err := c.Fetch(ctx, "t", client.FromEnd())
				check(t, err)
				ends = append(ends, client.FromCursor(end.Cursor))
				wantStream(t, c, client.FromStart(), "a")
			}
			virtual.Sleep(3 * time.Second)
			group.wantEachOnce(t, "the held group", 1)
			queue.wantEachOnce(t, "the held queue", 1)
			if d, err := clients[0].Queue("t", "q").Describe(ctx); err != nil || d.Counts.Ready != 0 {
				t.Errorf("the held queue has %+v: %v", d.Counts, err)
			}
			commit(kgo.TryCommit)
			virtual.Sleep(time.Second)
			group.wantEachOnce(t, "the group", 7)
			queue.wantEachOnce(t, "the queue", 7)
			b.openTxn("z")(kgo.TryAbort)
			for i, c := range clients {
				wantStream(t, c, ends[i], "b c d e f g")
			}
			virtual.Sleep(25 * time.Second)
			if d, err := clients[0].Group("t", "g").Describe(ctx); err != nil || d.Lag.Records != 0 {
				t.Errorf("after an abort, the group lags by %+v: %v", d.Lag, err)
			}
			if d, err := clients[0].Queue("t", "q").Describe(ctx); err != nil || d.Depth != 0 {
				t.Errorf("after an abort, the queue has %+v: %v", d, err)
			}
		})
	}
}

func TestMarkerWakesFetchesOnEveryNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := startCluster(t)
		nodes[0].partitioned("t", 1)
		end, req := nodes[0].openTxn("a"), fetchRequest("t", 0, 20*time.Second)
		req.IsolationLevel = 1
		var conns []rawConn
		for i, b := range nodes {
			conns = append(conns, b.dial())
			conns[i].send(req)
		}
		virtual.Sleep(5200 * time.Millisecond)
		end(kgo.TryCommit)
		committed := time.Now()
		for i, c := range conns {
			resp := req.ResponseKind().(*kmsg.FetchResponse)
			c.receive(resp)
			if p := resp.Topics[0].Partitions[0]; len(p.RecordBatches) == 0 || p.LastStableOffset != 1 || time.Since(committed) > 100*time.Millisecond {
				t.Errorf("node %d sent %+v after %v", i, p, time.Since(committed))
			}
		}
	})
}

func TestOnlyCommittedRecordsSupersede(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		expectCode(t, b.dial().create(creation("t", 1, "cleanup.policy=compact", "max.compaction.lag.ms=10000")).ErrorCode, nil)
		b.openTxn("a1", "b1", "c1")(kgo.TryCommit)
		b.openTxn("a2")(kgo.TryAbort)
		virtual.Sleep(time.Minute)
		abort := b.openTxn("b2")
		b.openTxn("c2")(kgo.TryCommit)
		virtual.Sleep(time.Minute)
		b.wantFetched(0, "a1 b1 c1 b2 c2", 6, 4)
		abort(kgo.TryAbort)
		virtual.Sleep(time.Minute)
		b.wantFetched(0, "a1 b1 c2", 6, 6)
	})
}

func TestAbortedRecordsLeaveDiskAndMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t, func(cfg *node.Config, _ *kafka.Config) { cfg.MaintenanceInterval = 10 * time.Second })
		b.partitioned("t", 1)
		b.openTxn("a")(kgo.TryAbort)
		b.openTxn("b")(kgo.TryCommit)
		virtual.Sleep(2*time.Hour + 10*time.Minute)
		b.wantFetched(0, "b", 2, 2)
		if led := b.node.Topics.LedTxns(); len(led) > 0 {
			t.Errorf("the partition remembers %+v", led)
		}
	})
}

func TestErasureWaitsForOpenTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx := startBroker(t), t.Context()
		b.partitioned("t", 1)
		admin, commit, abort := b.nativeClient().Admin(), b.openTxn("a1", "b1"), b.openTxn("c1")
		_, err := admin.EraseKeys(ctx, "t", []byte("a"))
		check(t, err)
		virtual.Sleep(time.Minute)
		if e, err := admin.KeyErasure(ctx, "t", 1); err != nil || !strings.Contains(e.WaitingFor, "open at offset 0 of partition 0") {
			t.Errorf("got %+v, %v", e, err)
		}
		commit(kgo.TryCommit)
		abort(kgo.TryAbort)
		_, err = admin.AwaitKeyErasure(ctx, "t", 1, nil)
		check(t, err)
		b.wantFetched(0, "b1", 3, 3)
	})
}

func TestManyAbortsArePurgedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const aborts = 1010
		b, ctx := startBroker(t), t.Context()
		b.partitioned("t", 1)
		c := b.client(kgo.TransactionalID("many"), kgo.ProducerLinger(0))
		for i := range aborts + 1 {
			check(t, c.BeginTransaction())
			check(t, c.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: fmt.Append(nil, i)}).FirstErr())
			check(t, c.EndTransaction(ctx, i == 500))
		}
		virtual.Sleep(30 * time.Second)
		if led := b.node.Topics.LedTxns(); len(led) != 1 || led[0].Spans != aborts || led[0].CountedSpans >= 10 {
			t.Errorf("got %+v, want the spans remembered, but exempt from the limit", led)
		}
		virtual.Sleep(90 * time.Second)
		if led := b.node.Topics.LedTxns(); len(led) > 0 && led[0].Spans >= 10 {
			t.Errorf("the partition remembers %+v", led)
		}
		b.wantFetched(1, "500", aborts+1, aborts+1)
	})
}

func TestTieredTransactionsStayFiltered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t, func(cfg *node.Config, _ *kafka.Config) { cfg.Bucket = faultbucket.New() })
		b.partitioned("t", 1)
		check(t, b.setNatively("t", "local-age", "1m"))
		b.openTxn("a")(kgo.TryAbort)
		b.openTxn("b")(kgo.TryCommit)
		c, commit := b.nativeClient(), b.openTxn("c")
		topic, err := b.node.Topics.Lookup("t")
		check(t, err)
		for range 4 { // the newest segments stay on the node
			check(t, topic.SealOpenSegment(t.Context(), topic.Info().Ranges[0]))
			b.openTxn("x")(kgo.TryAbort)
		}
		virtual.Sleep(10 * time.Minute)
		if all := b.catalogEntry().Ranges[0].Segments; !slices.ContainsFunc(all, func(g catalog.SealedSegment) bool { return g.Released() && g.Users == 3 }) {
			t.Fatalf("the records are not only in the bucket: %+v", all)
		}
		end, err := c.Fetch(t.Context(), "t", client.FromEnd())
		check(t, err)
		wantStream(t, c, client.FromStart(), "b")
		commit(kgo.TryCommit)
		wantStream(t, c, client.FromCursor(end.Cursor), "c")
		b.wantFetched(1, "b c", 7, 7)
	})
}

func TestRestoredClusterHidesUncommittedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		b.openTxn("a")(kgo.TryAbort)
		b.openTxn("b")(kgo.TryCommit)
		b.openTxn("c")
		b.openTxn("d")(kgo.TryCommit)
		b = b.restored()
		c := b.nativeClient()
		wantStream(t, c, client.FromStart(), "b")
		virtual.Sleep(10 * time.Second)
		wantStream(t, c, client.FromStart(), "b d")
		b.wantFetched(1, "b d", 4, 4)
	})
}
