//go:build ci

package e2e

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// Caches and counters must stay linearizable when their leader is killed, even if the next leader's clock is an
// hour behind.
func TestKeysAreLinearizableAmongKills(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.nodes[0].fault("clock 1h")
	c.nodes[2].fault("clock -1h")
	c.status("three nodes", allAlive(3))
	a := c.startKeyWorkload(c.nodes[0])
	for _, m := range c.nodes[:2] {
		a.awaitProgress()
		m.Kill()
		a.awaitProgress()
		c.restart(m)
	}
	a.awaitProgress()
	a.end()
}

// A leader that resumes after a pause must neither serve stale values nor acknowledge writes that its successor
// lacks.
func TestKeysAreLinearizableAfterLeaderPause(t *testing.T) {
	c := threeNodes(t)
	a := c.startKeyWorkload(c.nodes[0])
	for _, m := range c.nodes[:2] {
		a.awaitProgress()
		m.pause()
		a.awaitProgress()
		m.resume()
		a.awaitProgress()
		c.status("three nodes again", allAlive(3))
	}
	a.awaitProgress()
	a.end()
}

// The leader is partitioned from the other nodes, but clients can still reach it.
func TestKeysAreLinearizableDuringPartition(t *testing.T) {
	c := threeNodes(t)
	a := c.startKeyWorkload(c.nodes[0])
	a.awaitProgress()
	for _, m := range c.nodes[1:] {
		c.cut(c.nodes[0], m)
		c.cut(m, c.nodes[0])
	}
	a.awaitProgress()
	a.awaitProgress()
	c.heal()
	c.status("three nodes again", allAlive(3))
	a.awaitProgress()
	a.end()
}

// Ranges are split and merged while nodes are killed. A watch must receive every change.
func TestKeysAreLinearizableAmongSplits(t *testing.T) {
	c := threeNodes(t)
	a := c.startKeyWorkload(c.nodes[0])
	a.awaitProgress()
	cl := c.dial()
	w := a.watch(c.dial())
	since := int64(time.Since(a.began))
	for _, m := range c.nodes[:2] {
		a.reshape(cl.Admin().SplitTopic)
		a.awaitProgress()
		m.Kill()
		a.reshape(func(ctx context.Context, topic string, _ []byte) error { return cl.Admin().MergeTopic(ctx, topic) })
		a.awaitProgress()
		c.restart(m)
	}
	a.awaitProgress()
	a.end()
	w.end(since)
}

// reshape applies a split or merge to both topics. It retries, because a kill may interrupt the change.
func (a *keyWorkload) reshape(change func(context.Context, string, []byte) error) {
	a.t.Helper()
	for _, topic := range []string{cacheTopic, counterTopic} {
		eventually(a.t, "a split or merge", func() bool {
			err := change(a.t.Context(), topic, nil)
			return err == nil || status.CodeOf(err) == status.InvalidArgument
		})
	}
}

// A value that was observed as expired must not reappear, even if the next leader's clock is an hour behind.
func TestExpiredValuesStayExpired(t *testing.T) {
	c := threeNodes(t)
	if _, err := c.dial(c.nodes[0]).Admin().CreateTopic(t.Context(), "c", client.TopicConfig{Type: "cache"}); err != nil {
		t.Fatal(err)
	}
	cache := c.dial(c.nodes[1], c.nodes[2]).Cache("c")
	const keys = 10
	for i := range keys {
		ttl := client.TTL(30*time.Minute + time.Duration(i)*time.Second)
		if _, err := cache.Put(t.Context(), fmt.Append(nil, i), []byte("v"), ttl); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := cache.Put(t.Context(), []byte("stays"), []byte("v"), client.TTL(3*time.Hour)); err != nil {
		t.Fatal(err)
	}
	found := func(key []byte) bool {
		t.Helper()
		_, found, err := cache.Get(t.Context(), key)
		if err != nil {
			t.Fatal(err)
		}
		return found
	}
	for _, m := range c.nodes {
		m.fault("clock 1h")
	}
	eventually(t, "the cluster time follows the clocks", func() bool { return !found([]byte("0")) })
	check := func(when string) {
		t.Helper()
		for i := range keys {
			if found(fmt.Append(nil, i)) {
				t.Errorf("%s: value %d has not expired", when, i)
			}
		}
		if !found([]byte("stays")) {
			t.Errorf("%s: value expired early", when)
		}
	}
	check("an hour later")
	for _, m := range c.nodes {
		m.fault("clock 0s")
	}
	for _, m := range c.nodes {
		admin := c.dial(m).Admin()
		eventually(t, "no clock differs from the cluster time", func() bool {
			s, err := admin.ClusterStatus(t.Context())
			return err == nil && len(s.Problems) == 0
		})
	}
	c.nodes[0].Kill()
	check("by a clock that is behind")
	if _, err := cache.Put(t.Context(), []byte("0"), []byte("w"), client.IfAbsent()); err != nil {
		t.Errorf("IfAbsent put of an expired key: %v", err)
	}
}

// Both topics are compacted continuously during splits, merges and kills. At the end, their logs must contain
// little reclaimable data.
func TestKeysAreLinearizableAmongCompactions(t *testing.T) {
	c := threeNodes(t)
	a := c.startKeyWorkload(c.nodes[0])
	a.awaitProgress()
	cl := c.dial()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		next := time.NewTicker(20 * time.Millisecond)
		defer next.Stop()
		for ctx.Err() == nil {
			for _, topic := range []string{cacheTopic, counterTopic} {
				_ = cl.Admin().CompactTopic(ctx, topic) // fails while there is no leader
			}
			select {
			case <-next.C:
			case <-ctx.Done():
			}
		}
	}()
	for i, m := range c.nodes[:2] {
		a.awaitProgress()
		m.Kill()
		a.awaitProgress()
		if i == 0 {
			a.reshape(cl.Admin().SplitTopic)
		} else {
			a.reshape(func(ctx context.Context, topic string, _ []byte) error { return cl.Admin().MergeTopic(ctx, topic) })
		}
		c.restart(m)
	}
	a.awaitProgress()
	a.end()
	cancel()
	<-ended
	for _, topic := range []string{cacheTopic, counterTopic} {
		if err := cl.Admin().CompactTopic(t.Context(), topic); err != nil {
			t.Fatal(err)
		}
		eventually(t, "a compacted "+topic, func() bool {
			d, err := cl.Admin().DescribeTopic(t.Context(), topic)
			return err == nil && d.Keys != nil && d.Bytes() < 100<<10 && d.Keys.Reclaimable < 10<<10
		})
	}
}
