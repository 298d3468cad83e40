package node_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// The catalog cannot commit while the syncs hang, so every range that has started a roll stays frozen.
func TestDeadNodeFreezesFewRangesAtOnce(t *testing.T) {
	t.Parallel()
	const topics, rollsPerNode = 200, 16
	c := newTestCluster(t, 4)
	b := c.nodes[0].Broker
	for i := range topics {
		create(t, b, fmt.Sprint("t", i), nil)
		produceAll(t, b, fmt.Sprint("t", i), numbers(0, 1))
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	frozen := func() (n int) {
		for i := range topics {
			topic, err := b.Topics.Lookup(fmt.Sprint("t", i))
			if err != nil {
				t.Fatal(err)
			}
			if topic.ActiveRange(0).EnsureLeader(canceled) != nil {
				n++
			}
		}
		return n
	}

	hung := make(chan struct{})
	resume := sync.OnceFunc(func() { close(hung) })
	defer resume()
	for _, m := range c.nodes[1:3] {
		m.fs.SetInjector(func(op faultfs.Op) faultfs.Fault {
			if op.Kind.IsSync() {
				<-hung
			}
			return faultfs.Fault{}
		})
	}
	c.partition(c.nodes[3])
	eventually(t, "more rolls after the first ones timed out", func() bool { return frozen() > rollsPerNode })
	if n := frozen(); n > topics/3 {
		t.Errorf("%d of %d ranges are frozen at once", n, topics)
	}

	resume()
	eventually(t, "three live replicas of every open segment", func() bool {
		s, err := b.ClusterStatus(t.Context())
		return err == nil && !slices.ContainsFunc(s.Unhealthy, func(h node.TopicHealth) bool { return h.UnderReplicated > 0 })
	})
}
