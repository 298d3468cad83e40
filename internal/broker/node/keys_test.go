//go:build ci

package node_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

func createKeyed(t testing.TB, b *node.Broker, name string, typ catalog.TopicType) {
	t.Helper()
	if _, err := b.Tenants.CreateTopic(context.Background(), name, typ, nil); err != nil {
		t.Fatal(err)
	}
}

func write(b *node.Broker, w leader.KeyWrite) (kv.KeyResult, error) {
	type result struct {
		kv.KeyResult
		err error
	}
	ch := make(chan result, 1)
	b.Keys.WriteKey(w, func(r kv.KeyResult, err error) { ch <- result{r, err} })
	r := <-ch
	return r.KeyResult, r.err
}

func put(t testing.TB, b *node.Broker, topic, key, value string) string {
	t.Helper()
	r, err := write(b, leader.KeyWrite{Topic: topic, Key: []byte(key), Value: []byte(value)})
	if err != nil {
		t.Fatalf("put %s: %v", key, err)
	}
	return r.Version
}

// value returns the value of a key, or "-" if it has none.
func value(t testing.TB, b *node.Broker, topic, key string) string {
	t.Helper()
	v, err := b.Keys.ReadKey(context.Background(), kv.KeyRead{Topic: topic, Key: []byte(key)})
	if err != nil {
		t.Fatalf("get %s: %v", key, err)
	}
	if !v.Found {
		return "-"
	}
	return string(v.Value)
}

func TestCacheReturnsNewestValue(t *testing.T) {
	fs := vfs.NewMem()
	b := open(t, fs)
	createKeyed(t, b, "c", catalog.Cache)
	first := put(t, b, "c", "ada", "one")
	second := put(t, b, "c", "ada", "two")
	put(t, b, "c", "bob", "three")
	if _, err := write(b, leader.KeyWrite{Topic: "c", Key: []byte("bob"), Change: leader.KeyDelete}); err != nil {
		t.Fatal(err)
	}
	check := func(when string) {
		t.Helper()
		got := fmt.Sprint(value(t, b, "c", "ada"), value(t, b, "c", "bob"), value(t, b, "c", "eve"))
		if got != "two - -" && got != "two--" {
			t.Errorf("%s: %s", when, got)
		}
		old, err := b.Keys.ReadKey(context.Background(), kv.KeyRead{Topic: "c", Key: []byte("ada"), Version: first})
		if err != nil || string(old.Value) != "one" {
			t.Errorf("%s: the first value: %+v, %v", when, old, err)
		}
	}
	check("at first")
	for name, cond := range map[string]leader.KeyWrite{
		"absent": {Condition: keyindex.Condition{IfAbsent: true}}, "an old version": {Condition: keyindex.Condition{IfVersion: first}},
	} {
		cond.Topic, cond.Key, cond.Value = "c", []byte("ada"), []byte("no")
		if _, err := write(b, cond); status.CodeOf(err) != status.ConditionFailed {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := write(b, leader.KeyWrite{Topic: "c", Key: []byte("ada"), Value: []byte("two"), Condition: keyindex.Condition{IfVersion: second}}); err != nil {
		t.Errorf("put at the current version: %v", err)
	}
	if err := b.Topics.Admin().SplitTopic(context.Background(), "c", nil); err != nil {
		t.Fatal(err)
	}
	check("after a split")
	if err := b.Topics.Admin().MergeTopic(context.Background(), "c"); err != nil {
		t.Fatal(err)
	}
	check("after a merge")
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	b = open(t, fs)
	check("after a restart")
}

func TestCounterReturnsSum(t *testing.T) {
	fs := vfs.NewMem()
	b := open(t, fs)
	createKeyed(t, b, "n", catalog.Counter)
	add := func(key string, delta, want int64) {
		t.Helper()
		r, err := write(b, leader.KeyWrite{Topic: "n", Key: []byte(key), Change: leader.KeyAdd, Delta: delta})
		if err != nil || r.Sum != want {
			t.Errorf("%s %+d: %d, %v, want %d", key, delta, r.Sum, err, want)
		}
	}
	add("a", 5, 5)
	add("a", -7, -2)
	add("b", 1<<62, 1<<62)
	if _, err := write(b, leader.KeyWrite{Topic: "n", Key: []byte("b"), Change: leader.KeyAdd, Delta: 1 << 62}); status.CodeOf(err) != status.SumOverflow {
		t.Errorf("add beyond 64 bits = %v, want sum_overflow", err)
	}
	if err := b.Topics.Admin().SplitTopic(context.Background(), "n", nil); err != nil {
		t.Fatal(err)
	}
	add("a", 1, -1)
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	b = open(t, fs)
	add("a", 1, 0)
	v, err := b.Keys.ReadKey(context.Background(), kv.KeyRead{Topic: "n", Key: []byte("b"), Sum: true})
	if err != nil || v.Sum != 1<<62 {
		t.Errorf("%+v, %v", v, err)
	}
}

func TestValueExpires(t *testing.T) {
	var later atomic.Int64 // nanoseconds since the start
	now := func() time.Time { return time.Unix(1_700_000_000, later.Load()) }
	b := open(t, vfs.NewMem(), func(c *node.Config) { c.Clock = now })
	createKeyed(t, b, "c", catalog.Cache)
	if _, err := write(b, leader.KeyWrite{Topic: "c", Key: []byte("k"), Value: []byte("v"), Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(time.Minute)}}); err != nil {
		t.Fatal(err)
	}
	later.Add(int64(59 * time.Second))
	if got := value(t, b, "c", "k"); got != "v" {
		t.Errorf("value before expiry = %s, want v", got)
	}
	later.Add(int64(2 * time.Second))
	if got := value(t, b, "c", "k"); got != "-" {
		t.Errorf("value after expiry = %s, want none", got)
	}
	if _, err := write(b, leader.KeyWrite{Topic: "c", Key: []byte("k"), Value: []byte("w"), Condition: keyindex.Condition{IfAbsent: true}}); err != nil {
		t.Errorf("IfAbsent put of an expired key: %v", err)
	}
}

func TestScanReturnsKeysInOrder(t *testing.T) {
	b := open(t, vfs.NewMem())
	createKeyed(t, b, "c", catalog.Cache)
	const n = 300
	for i := range n {
		put(t, b, "c", fmt.Sprintf("k%03d", (i*7)%n), fmt.Sprint(i))
		if i%100 == 50 {
			if err := b.Topics.Admin().SplitTopic(context.Background(), "c", nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	q := kv.KeyScan{Topic: "c", Prefix: []byte("k"), Limit: 7}
	for i := 0; i < n; {
		page, err := b.Keys.ScanKeys(context.Background(), q)
		if err != nil || page.Next == nil && i+len(page.Items) < n {
			t.Fatalf("scan ended early after %d keys: %v", i, err)
		}
		for _, v := range page.Items {
			if want := fmt.Sprintf("k%03d", i); string(v.Key) != want {
				t.Fatalf("%s, want %s", v.Key, want)
			}
			i++
		}
		q.After = page.Next
	}
}

func TestCachesAndCountersWorkInCluster(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		createKeyed(t, c.nodes[0].Broker, "c", catalog.Cache)
		createKeyed(t, c.nodes[1].Broker, "n", catalog.Counter)
		for i := range 30 {
			b := c.nodes[i%3].Broker
			put(t, b, "c", "k", fmt.Sprint(i))
			if got := value(t, c.nodes[(i+1)%3].Broker, "c", "k"); got != fmt.Sprint(i) {
				t.Fatalf("read %s after writing %d", got, i)
			}
			if r, err := write(b, leader.KeyWrite{Topic: "n", Key: []byte("k"), Change: leader.KeyAdd, Delta: 1}); err != nil || r.Sum != int64(i)+1 {
				t.Fatalf("sum = %d after add %d: %v", r.Sum, i, err)
			}
		}
		if err := c.nodes[0].Close(); err != nil {
			t.Fatal(err)
		}
		eventually(t, "a value after its leader ended", func() bool {
			v, err := c.nodes[1].Keys.ReadKey(t.Context(), kv.KeyRead{Topic: "c", Key: []byte("k")})
			return err == nil && string(v.Value) == "29"
		})
	})
}

// Reading one value reads its whole batch, so topics that are read by key ask producers for smaller batches.
func TestTopicsReadByKeyWantSmallBatches(t *testing.T) {
	b := open(t, vfs.NewMem())
	createKeyed(t, b, "c", catalog.Cache)
	create(t, b, "log", nil)
	large := encode(string(make([]byte, 100<<10)))
	for _, c := range []struct {
		topic string
		batch []byte
		want  int
	}{{"c", large, 64 << 10}, {"c", encode("small"), 0}, {"log", large, 0}} {
		got := make(chan int, 1)
		b.Topics.Produce(topics.ProduceRequest{Topic: c.topic, Batch: c.batch}, func(r leader.Result, err error) {
			if err != nil {
				t.Error(err)
			}
			got <- r.BatchBytes
		})
		if n := <-got; n != c.want {
			t.Errorf("%d bytes to %s: suggested batch size = %d, want %d", len(c.batch), c.topic, n, c.want)
		}
	}
}

// A leader without a quorum may have been replaced, so it must not report a failed condition from its possibly
// stale index.
func TestConditionFailureRequiresQuorum(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Broker
		createKeyed(t, b, "c", catalog.Cache)
		put(t, b, "c", "k", "v")
		absent := func() status.Code {
			_, err := write(b, leader.KeyWrite{Topic: "c", Key: []byte("k"), Value: []byte("w"), Condition: keyindex.Condition{IfAbsent: true}})
			return status.CodeOf(err)
		}
		if got := absent(); got != status.ConditionFailed {
			t.Fatalf("IfAbsent put of an existing key = %s, want condition_failed", got)
		}
		for _, m := range c.nodes[1:] {
			if err := m.Close(); err != nil {
				t.Fatal(err)
			}
		}
		eventually(t, "a refusal without a quorum", func() bool { return absent() != status.ConditionFailed })
	})
}

// Retention is rejected for counters, because it would drop old deltas from the sums.
func TestCountersHaveNoRetention(t *testing.T) {
	b := open(t, vfs.NewMem())
	old := map[string]string{"retention-age": "1h"}
	if _, err := b.Tenants.CreateTopic(t.Context(), "n", catalog.Counter, old); status.CodeOf(err) != status.InvalidArgument {
		t.Errorf("CreateTopic = %v, want invalid_argument", err)
	}
	createKeyed(t, b, "n", catalog.Counter)
	if _, err := b.Topics.Admin().AlterTopic(t.Context(), "n", old); status.CodeOf(err) != status.InvalidArgument {
		t.Errorf("AlterTopic = %v, want invalid_argument", err)
	}
}

// At the index memory limit, new keys are rejected. Existing keys can still be written and deleted.
func TestKeyIndexMemoryIsBounded(t *testing.T) {
	b := open(t, vfs.NewMem(), func(c *node.Config) { c.KeyIndexBytes, c.MaintenanceInterval = 1000, time.Millisecond })
	createKeyed(t, b, "c", catalog.Cache)
	last := 0
	eventually(t, "a new key is refused", func() bool {
		_, err := write(b, leader.KeyWrite{Topic: "c", Key: fmt.Append(nil, last)})
		if err == nil {
			last++
		}
		return status.CodeOf(err) == status.LimitReached
	})
	if err := produce(b, "c", "a batch"); status.CodeOf(err) != status.LimitReached {
		t.Errorf("produce = %v, want limit_reached", err)
	}
	put(t, b, "c", "0", "again")
	if _, err := write(b, leader.KeyWrite{Topic: "c", Key: []byte("1"), Change: leader.KeyDelete}); err != nil {
		t.Error(err)
	}
}
