//go:build ci

package node_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// Every broker serves stale reads locally. They catch up with the newest value across rolls and splits, and
// keep working when the other brokers are down.
func TestStaleReadIsServedLocally(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Broker
		if _, err := b.Tenants.CreateTopic(t.Context(), "c", catalog.Cache, map[string]string{"segment-bytes": "65536"}); err != nil {
			t.Fatal(err)
		}
		createKeyed(t, b, "n", catalog.Counter)
		stale := func(b *node.Broker, topic, key string) (string, error) {
			v, err := b.Keys.ReadKey(t.Context(), kv.KeyRead{Topic: topic, Key: []byte(key), Sum: topic == "n", By: topics.Stale})
			return fmt.Sprint(v.Found, string(v.Value), v.Sum), err
		}
		told := func(want string) {
			t.Helper()
			for _, n := range c.nodes {
				eventually(t, "the newest value at each broker", func() bool {
					got, err := stale(n.Broker, "c", "k")
					return err == nil && got == want
				})
			}
		}
		big := make([]byte, 10_000)
		for i := range 30 {
			put(t, b, "c", "k", fmt.Sprint(i))
			if _, err := write(b, leader.KeyWrite{Topic: "c", Key: fmt.Append(nil, i), Value: big}); err != nil {
				t.Fatal(err)
			}
			if i%10 == 5 {
				told(fmt.Sprint(true, fmt.Sprint(i), 0))
			}
			if i == 4 { // split early, so that no compaction is still in flight at the end
				if err := b.Topics.Admin().SplitTopic(context.Background(), "c", nil); err != nil {
					t.Fatal(err)
				}
			}
		}
		if _, err := write(b, leader.KeyWrite{Topic: "n", Key: []byte("k"), Change: leader.KeyAdd, Delta: 7}); err != nil {
			t.Fatal(err)
		}
		told(fmt.Sprint(true, "29", 0))
		eventually(t, "the newest sum", func() bool {
			got, err := stale(c.nodes[2].Broker, "n", "k")
			return err == nil && got == fmt.Sprint(true, "", 7)
		})
		for _, n := range c.nodes[:2] {
			if err := n.Close(); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := stale(c.nodes[2].Broker, "c", "k"); err != nil || got != fmt.Sprint(true, "29", 0) {
			t.Errorf("stale read on the last live broker = %s, %v", got, err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for _, by := range []topics.Freshness{topics.ByLease, topics.ByQuorum} {
			if _, err := c.nodes[2].Keys.ReadKey(ctx, kv.KeyRead{Topic: "c", Key: []byte("k"), By: by}); status.CodeOf(err) == "" {
				t.Errorf("linearizable read succeeded with one of three brokers up")
			}
		}
	})
}

// Followers maintain a key index, so a new leader does not have to replay the log.
func TestNewLeaderReusesFollowerIndex(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		first := c.nodes[0].Broker
		createKeyed(t, first, "c", catalog.Cache)
		for i := range 20 {
			put(t, first, "c", fmt.Sprint(i), fmt.Sprint("v", i))
		}
		for _, n := range c.nodes[1:] {
			eventually(t, "a broker that follows", func() bool {
				v, err := n.Keys.ReadKey(t.Context(), kv.KeyRead{Topic: "c", Key: []byte("19"), By: topics.Stale})
				return err == nil && string(v.Value) == "v19"
			})
		}
		put(t, first, "c", "19", "new")
		if err := first.Close(); err != nil {
			t.Fatal(err)
		}
		for i := range 20 {
			want := fmt.Sprint("v", i)
			if i == 19 {
				want = "new"
			}
			eventually(t, "a value after the first one ended", func() bool {
				v, err := c.nodes[1].Keys.ReadKey(t.Context(), kv.KeyRead{Topic: "c", Key: fmt.Append(nil, i)})
				if err == nil && string(v.Value) != want {
					t.Fatalf("%q, want %q", v.Value, want)
				}
				return err == nil
			})
		}
		recalled := map[string]float64{}
		for _, n := range c.nodes[1:] {
			families, err := n.registry.Gather()
			if err != nil {
				t.Fatal(err)
			}
			for _, f := range families {
				if f.GetName() == "quire_key_recalls_total" {
					for _, m := range f.GetMetric() {
						recalled[m.GetLabel()[0].GetValue()] += m.GetCounter().GetValue()
					}
				}
			}
		}
		if recalled["memory"] == 0 || recalled["log"] > 0 {
			t.Errorf("keys were loaded from %v, want memory only", recalled)
		}
	})
}

// A quorum read on any broker sees all acknowledged writes.
func TestQuorumReadIsLinearizable(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		createKeyed(t, c.nodes[0].Broker, "c", catalog.Cache)
		for i := range 10 {
			put(t, c.nodes[i%3].Broker, "c", "k", fmt.Sprint(i))
			v, err := c.nodes[(i+1)%3].Keys.ReadKey(t.Context(), kv.KeyRead{Topic: "c", Key: []byte("k"), By: topics.ByQuorum})
			if err != nil || string(v.Value) != fmt.Sprint(i) {
				t.Fatalf("read %s after writing %d, %v", v.Value, i, err)
			}
		}
	})
}
