//go:build ci

package node_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// The leader that split a range keeps the parent's state in memory. If it becomes leader again after other
// brokers have written, it must recover from the log instead of using that state.
func TestReturningLeaderSeesInterveningWrites(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		first, second := c.nodes[0].Broker, c.nodes[1].Broker
		createKeyed(t, first, "c", catalog.Cache)
		createKeyed(t, first, "n", catalog.Counter)
		add := func(b *node.Broker, want int64) {
			t.Helper()
			if r, err := write(b, leader.KeyWrite{Topic: "n", Key: []byte("k"), Change: leader.KeyAdd, Delta: 1}); err != nil || r.Sum != want {
				t.Errorf("sum = %d, %v, want %d", r.Sum, err, want)
			}
		}
		put(t, first, "c", "k", "one")
		add(first, 1)
		for _, topic := range []string{"c", "n"} {
			if err := first.Topics.Admin().SplitTopic(t.Context(), topic, nil); err != nil {
				t.Fatal(err)
			}
			// Merging makes the second broker the leader of both halves.
			eventually(t, "a merge by the second one", func() bool { return second.Topics.Admin().MergeTopic(t.Context(), topic) == nil })
		}
		put(t, second, "c", "k", "two")
		add(second, 2)
		eventually(t, "the first one has heard of it", func() bool {
			return fmt.Sprint(value(t, first, "c", "k")) == "two"
		})
		for _, topic := range []string{"c", "n"} {
			if err := second.Topics.Admin().SplitTopic(t.Context(), topic, nil); err != nil {
				t.Fatal(err)
			}
			eventually(t, "a merge by the first one", func() bool { return first.Topics.Admin().MergeTopic(t.Context(), topic) == nil })
		}
		if got := value(t, first, "c", "k"); got != "two" {
			t.Errorf("%q, want the last value", got)
		}
		add(first, 3)
	})
}

// A partitioned leader does not know that it has been replaced, and must not serve reads from its index.
func TestPartitionedLeaderServesNoReads(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		first, second := c.nodes[0].Broker, c.nodes[1].Broker
		createKeyed(t, first, "c", catalog.Cache)
		createKeyed(t, first, "n", catalog.Counter)
		add := leader.KeyWrite{Topic: "n", Key: []byte("k"), Change: leader.KeyAdd, Delta: 1}
		put(t, first, "c", "k", "one")
		if _, err := write(first, add); err != nil {
			t.Fatal(err)
		}
		c.partition(c.nodes[0])
		for _, w := range []leader.KeyWrite{{Topic: "c", Key: []byte("k"), Value: []byte("two")}, add} {
			eventually(t, "a write by another leader", func() bool {
				_, err := write(second, w)
				return err == nil
			})
		}
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if v, err := first.Keys.ReadKey(ctx, kv.KeyRead{Topic: "c", Key: []byte("k")}); err == nil {
			t.Errorf("ReadKey = %q, want an error", v.Value)
		}
		if v, err := first.Keys.ReadKey(ctx, kv.KeyRead{Topic: "n", Key: []byte("k"), Sum: true}); err == nil {
			t.Errorf("ReadKey returned sum %d, want an error", v.Sum)
		}
	})
}

// Values do not expire early when the new leader's clock is an hour ahead of the other nodes.
func TestSkewedLeaderClockExpiresNothing(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *testCluster) {
		for i, ahead := range []time.Duration{time.Hour, 0} {
			c.nodes = append(c.nodes, &member{fs: faultfs.New(faultfs.Config{}), ahead: ahead})
			c.start(i + 1)
		}
		first, second := c.nodes[0].Broker, c.nodes[1].Broker
		createKeyed(t, first, "c", catalog.Cache)
		w := leader.KeyWrite{Topic: "c", Key: []byte("k"), Value: []byte("v"), Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(10 * time.Minute)}}
		if _, err := write(first, w); err != nil {
			t.Fatal(err)
		}
		if err := first.Topics.Admin().SplitTopic(t.Context(), "c", nil); err != nil {
			t.Fatal(err)
		}
		eventually(t, "a merge by the one whose clock is ahead", func() bool { return second.Topics.Admin().MergeTopic(t.Context(), "c") == nil })
		put(t, second, "c", "other", "v") // advances the log clock
		if got := value(t, second, "c", "k"); got != "v" {
			t.Errorf("%q, want a value that has ten minutes to live", got)
		}
	})
}
