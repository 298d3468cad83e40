//go:build ci

package node_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/broker/health"
)

// The catalog cannot commit while the syncs hang, so every range that has started a roll stays frozen.
func TestDeadNodeFreezesFewRangesAtOnce(t *testing.T) {
	inCluster(t, 4, func(t *testing.T, c *testCluster) {
		const topics, rollsPerNode = 200, 16
		b := c.nodes[0].Broker
		eventually(t, "all nodes are live members", func() bool { return c.nodes[3].Health.InSync(t.Context()) == nil })
		for i := range topics {
			create(t, b, fmt.Sprint("t", i), nil)
			produceAll(t, b, fmt.Sprint("t", i), numbers(0, 1))
		}
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		frozen := func() (n int) {
			synctest.Wait()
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

		resume1, resume2 := c.nodes[1].fs.HoldSyncs(), c.nodes[2].fs.HoldSyncs()
		defer resume1()
		defer resume2()
		c.partition(c.nodes[3])
		eventually(t, "more rolls after the first ones timed out", func() bool { return frozen() > rollsPerNode })
		if n := frozen(); n > topics/3 {
			t.Errorf("%d of %d ranges are frozen at once", n, topics)
		}

		resume1()
		resume2()
		eventually(t, "three live replicas of every open segment", func() bool {
			s, err := b.Health.ClusterStatus(t.Context())
			return err == nil && !slices.ContainsFunc(s.Unhealthy, func(h health.TopicHealth) bool { return h.UnderReplicated > 0 })
		})
	})
}
