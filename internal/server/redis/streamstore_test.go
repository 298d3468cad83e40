package redis

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/redisstream"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

func topicBytes(t *testing.T, b *testBroker, name string) uint64 {
	t.Helper()
	topic, err := b.Lookup(name)
	if err != nil {
		t.Fatal(err)
	}
	return topic.Bytes()
}

// churn appends about 16 KiB n times to a stream that is capped at 3 entries.
func (c *pipeClient) churn(key string, n int) {
	c.t.Helper()
	for range n {
		if got := c.do("xadd " + key + " maxlen 3 * f " + strings.Repeat("x", 16<<10)); got[0] == '-' {
			c.t.Fatal(got)
		}
	}
}

func produceNative(t *testing.T, b *testBroker, r record.Record) {
	t.Helper()
	builder, done := batch.NewBuilder(batch.Options{}), make(chan error, 1)
	if err := builder.AddRecord(&r); err != nil {
		t.Fatal(err)
	}
	b.Produce(topics.ProduceRequest{Topic: api.RedisStreamTopic, Batch: builder.Finish()}, func(_ leader.Result, err error) { done <- err })
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

// fillIdle creates streams of every kind, and returns a function that describes them through a client.
func fillIdle(t *testing.T, b *testBroker, c *pipeClient) (describe func(*pipeClient) string) {
	c.fill()
	for i := range 40 { // too large for one step of a rewrite
		c.do(fmt.Sprintf("xadd large %d-1 f %s", i+1, strings.Repeat("y", 10<<10)))
	}
	for _, command := range []string{
		"xgroup create large g 0", "xreadgroup group g bob count 5 streams large >", "xdel large 2-1", "xack large g 1-1",
		"xgroup create empty g $ mkstream", "xadd deleted 9-9 f v", "del deleted",
	} {
		if got := c.do(command); got[0] == '-' {
			t.Fatalf("%s: %s", command, got)
		}
	}
	for range 2 {
		produceNative(t, b, record.Record{Key: []byte("native"), Headers: []record.Header{{Key: "h", Value: []byte("v")}}})
	}
	return func(c *pipeClient) (all string) {
		for _, key := range []string{"s", "t", "large", "empty", "deleted", "native"} {
			all += c.do("xinfo stream "+key+" full count 0") + c.do("exists "+key) + "\n"
		}
		return all
	}
}

func TestTrimmedEntriesFreeDiskSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		c := newServer(t, Config{Service: serviceOf(broker)})
		stale, _ := newFaultyServer(t, broker) // also reclaims, at the same moments
		describe := fillIdle(t, broker, c)
		describe(stale)
		if _, err := broker.node.Topics.Admin().AlterTopic(t.Context(), api.RedisStreamTopic, map[string]string{"max-ranges": "4"}); err != nil {
			t.Fatal(err)
		}
		c.expect("xack s g 1-1", "1") // only in the trimmed part of the log
		want := describe(c)
		for round := range 2 {
			c.churn("capped", 100)
			if err := broker.node.Topics.Admin().SplitTopic(t.Context(), api.RedisStreamTopic, []byte{"sx"[round]}); err != nil {
				t.Fatal(err)
			}
			c.churn("gone", 20)
			c.expect("del gone", "1")
			virtual.Sleep(30 * time.Second)
			if n := topicBytes(t, broker, api.RedisStreamTopic); n > 1<<20 {
				t.Fatalf("round %d: the topic has %d bytes for about 460 KiB of entries", round, n)
			}
		}
		fresh, _ := newFaultyServer(t, broker)
		for name, client := range map[string]*pipeClient{"writer": c, "stale": stale, "fresh": fresh} {
			if got := describe(client); got != want {
				t.Errorf("%s: got %.600s\nwant %.600s", name, got, want)
			}
			client.expect("xlen capped", "3")
			client.expect("xadd gone 1-1 f v", "1-1")
			client.expect("del gone", "1")
		}
	})
}

// The server stops for good at one of its calls, and another one has to finish the work.
func TestInterruptedReclaimLosesNothing(t *testing.T) {
	for _, appends := range []int{0, 2, 4, 6} {
		synctest.Test(t, func(t *testing.T) {
			broker := openBroker(t)
			c, faulty := newFaultyServer(t, broker)
			describe := fillIdle(t, broker, c)
			want := describe(c)
			c.churn("capped", 80)
			faulty.setHook(func(method, _ string) error {
				if method == "Produce" {
					appends--
				}
				if appends < 0 {
					return status.New(status.Unavailable, "the broker has crashed")
				}
				return nil
			})
			virtual.Sleep(30 * time.Second)
			if n := topicBytes(t, broker, api.RedisStreamTopic); appends >= 0 || n < 1<<20 {
				t.Fatalf("the topic has %d bytes, and %d appends are left", n, appends)
			}
			newServer(t, Config{Service: serviceOf(broker)})
			virtual.Sleep(30 * time.Second)
			if n := topicBytes(t, broker, api.RedisStreamTopic); n > 1<<20 {
				t.Errorf("the topic still has %d bytes", n)
			}
			if got := describe(newServer(t, Config{Service: serviceOf(broker)})); got != want {
				t.Errorf("got %.600s\nwant %.600s", got, want)
			}
		})
	}
}

func TestNativeQueueDelaysTrim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		newServer(t, Config{Service: serviceOf(broker)}).churn("s", 100)
		topic, err := broker.Lookup(api.RedisStreamTopic)
		if err != nil {
			t.Fatal(err)
		}
		coordinate := func(typ wire.Type, m wire.Message) {
			if _, err := broker.node.Coordinator.Handle(t.Context(), typ, m); err != nil {
				t.Fatal(err)
			}
		}
		coordinate(wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: api.RedisStreamTopic, Queue: "q"})
		virtual.Sleep(time.Minute)
		if n := topic.Bytes(); n < 1600<<10 || n > 1700<<10 {
			t.Errorf("got %d bytes, want the 100 entries and one copy of the last 3", n)
		}
		coordinate(wire.TypeDeleteReaderRequest, &quirev1.DeleteReaderRequest{Topic: api.RedisStreamTopic, Queue: "q"})
		virtual.Sleep(10 * time.Second)
		if n := topic.Bytes(); n > 100<<10 {
			t.Errorf("got %d bytes after the queue was deleted", n)
		}
	})
}

func TestSomeLogsAreNeverTrimmed(t *testing.T) {
	for _, reason := range []string{"mapped topic", "record without a key"} {
		t.Run(reason, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				broker, topic := openBroker(t), api.RedisStreamTopic
				cfg := Config{Service: serviceOf(broker)}
				if reason == "mapped topic" {
					topic, cfg.Prefixes = "orders", []Prefix{{Text: "o:", Topic: "orders"}}
					if _, err := broker.node.Tenants.CreateTopic(t.Context(), topic, catalog.Log, map[string]string{"key-index": "true"}); err != nil {
						t.Fatal(err)
					}
				}
				c := newServer(t, cfg)
				if reason == "record without a key" {
					produceNative(t, broker, record.Record{Value: []byte("v")})
				}
				c.churn("o:s", 100)
				before := topicBytes(t, broker, topic)
				virtual.Sleep(30 * time.Second)
				if after := topicBytes(t, broker, topic); after != before {
					t.Errorf("the topic's size changed from %d to %d", before, after)
				}
			})
		})
	}
}

// countingBroker counts the records that are fetched by key.
type countingBroker struct {
	*testBroker
	records int
}

func (b *countingBroker) Fetch(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error) {
	d, err := b.testBroker.Fetch(ctx, req)
	if req.Filter.Key != nil {
		b.records += d.Records()
	}
	return d, err
}

func TestLoadSkipsRewrittenHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		counting := &countingBroker{testBroker: broker}
		c, fresh := newServer(t, Config{Service: serviceOf(broker)}), newServer(t, Config{Service: serviceOf(counting)})
		synctest.Wait() // the clock stands still from here on, so the log is not trimmed
		for range 300 {
			c.churn("s", 1)
			synctest.Wait() // a rewrite runs in the background, and its position decides how much is left to load
		}
		fresh.expect("xrange s - +", c.do("xrange s - +"))
		if counting.records > 100 {
			t.Errorf("loading 3 entries read %d of about 600 records", counting.records)
		}
	})
}

// A restore into a running cluster keeps the headers but changes the versions to which they point.
func TestWrongBaseHintIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		c := newServer(t, Config{Service: serviceOf(broker)})
		c.fill()
		for i, hint := range []keyindex.Version{{Epoch: 1, Offset: 3}, {Epoch: 1, Offset: 1 << 30}, {Epoch: 99}} {
			produceNative(t, broker, record.Record{Key: []byte("s"), Value: []byte("v"), Headers: []record.Header{
				{Key: redisstream.Header, Value: fmt.Appendf(nil, "%d-1", 10+i)}, {Key: redisstream.BaseHeader, Value: []byte(hint.String())},
			}})
			newServer(t, Config{Service: serviceOf(broker)}).expect("xlen s", fmt.Sprint(3+i))
		}
	})
}

func TestIdleGroupsSurviveRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		c := newServer(t, Config{Service: serviceOf(broker)})
		c.fill()
		settings := map[string]string{"retention-bytes": "128KiB", "segment-bytes": "64KiB"}
		if _, err := broker.node.Topics.Admin().AlterTopic(t.Context(), api.RedisStreamTopic, settings); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			c.churn("other", 30)
			virtual.Sleep(10 * time.Second)
		}
		fresh := newServer(t, Config{Service: serviceOf(broker)})
		fresh.expect("xlen s", "0")
		fresh.expect("xpending s g", "[1 1-1 1-1 [[ann 1]]]")
		fresh.expect("xadd s 2-1 f v", "-ERR The ID specified in XADD is equal or smaller")
	})
}

// distantBroker delays appends and fetches, like a broker that does not lead the range.
type distantBroker struct {
	*testBroker
	delay time.Duration
}

func (b distantBroker) Produce(req topics.ProduceRequest, done func(leader.Result, error)) {
	time.AfterFunc(b.delay, func() { b.testBroker.Produce(req, done) })
}

func (b distantBroker) Fetch(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error) {
	d, err := b.testBroker.Fetch(ctx, req)
	tasks.Pause(ctx, b.delay)
	return d, err
}

func TestBusyBrokerDoesNotStarveAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		near := newServer(t, Config{Service: serviceOf(distantBroker{broker, 7 * time.Millisecond})})
		far := newServer(t, Config{Service: serviceOf(distantBroker{broker, 30 * time.Millisecond})})
		far.do("xadd s * f v")
		ctx, stop := context.WithCancel(t.Context())
		var busy sync.WaitGroup
		added := 0
		busy.Go(func() {
			for ; ctx.Err() == nil; added++ {
				if got := near.do("xadd s * f v"); got[0] == '-' {
					t.Errorf("the busy broker: %s", got)
				}
			}
		})
		for range 5 {
			began := time.Now()
			if got := far.do("xadd s * f v"); got[0] == '-' || time.Since(began) > time.Second {
				t.Errorf("got %s after %v", got, time.Since(began))
			}
		}
		stop()
		busy.Wait()
		far.expect("xlen s", fmt.Sprint(added+6))
	})
}
