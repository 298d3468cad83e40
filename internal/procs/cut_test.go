//go:build ci

package procs

import (
	"slices"
	"testing"
)

// A busy queue comes to be served by all three nodes, without a command. Each of them is killed and gets a part
// again. No record is in two hands, none is forgotten, and each key keeps its order.
func TestABusyQueueIsServedByAllNodes(t *testing.T) {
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
		w.goOn()
	}
	w.diligent.Store(true) // a lease that lapses would stop its key, and the load with it
	spread()
	w.diligent.Store(false)
	for _, m := range c.nodes {
		w.during(m.Kill)
		c.restart(m)
		spread()
	}
	w.end(cl)
}
