//go:build ci

package e2e

import (
	"slices"
	"testing"
)

// A busy queue must shard itself across all three nodes automatically. Each node is killed and must get a shard
// again after its restart. No record may be leased twice at once or lost, and each key must stay in order.
func TestBusyQueueShardsAcrossNodes(t *testing.T) {
	t.Parallel()
	c := &cluster{t: t, dir: t.TempDir()}
	names := []string{"n1", "n2", "n3"}
	for _, name := range names {
		c.prepare(name).extra = []string{"--busy-queue", "1"}
	}
	c.restart(c.nodes...)
	w, cl := c.consume(c.nodes[0], "key"), c.dial()
	spread := func() {
		eventually(t, "a part on each node", func() bool {
			info, err := cl.Queue(sharedTopic, "q").Describe(t.Context())
			return err == nil && slices.Equal(slices.Sorted(slices.Values(info.Brokers)), names)
		})
		w.awaitProgress()
	}
	w.ackAll.Store(true) // an expired lease would block its key and reduce the load
	spread()
	w.ackAll.Store(false)
	for _, m := range c.nodes {
		w.during(m.Kill)
		c.restart(m)
		spread()
	}
	w.end(cl)
}
