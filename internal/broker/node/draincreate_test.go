//go:build ci

package node_test

import (
	"testing"

	"github.com/quirelog/quire/internal/broker/logreader"
)

func TestDrainedNodeStaysEmptyWhenItCreatesTopics(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		drained := c.nodes[2].Broker
		eventually(t, "three live nodes", func() bool {
			n, s := nodeOf(t, drained, "n1")
			return n.Alive && s.Led
		})
		if err := drained.Nodes.DrainNode(t.Context(), "n2", true); err != nil {
			t.Fatal(err)
		}
		for name, settings := range map[string]map[string]string{"replicated": nil, "single": {"replicas": "1"}} {
			create(t, drained, name, settings)
			if n, _ := nodeOf(t, drained, "n2"); n.Leads+n.Copies > 0 {
				t.Errorf("after creating %s the drained node leads %d ranges and holds %d segments", name, n.Leads, n.Copies)
			}
			produceAll(t, drained, name, numbers(0, 3))
			got, _ := readAll(t, c.nodes[0].Broker, name, logreader.Start{}, 0)
			same(t, got, numbers(0, 3))
		}
		if err := c.nodes[0].Nodes.RemoveNode(t.Context(), "n2"); err != nil {
			t.Error(err)
		}
	})
}
