//go:build ci

package node_test

import (
	"testing"

	"github.com/quirelog/quire/internal/broker/health"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// Several brokers share a machine, one per disk. They join machine by machine, so the first machine starts with most votes.
func TestClusterSurvivesLossOfZoneWithSeveralBrokers(t *testing.T) {
	inCluster(t, 0, func(t *testing.T, c *testCluster) {
		for i, zone := range []string{"a", "a", "a", "b", "b", "c"} {
			c.nodes = append(c.nodes, &member{fs: faultfs.New(faultfs.Config{}), zone: zone})
			c.start(i)
		}
		survivor := c.nodes[5].Broker
		eventually(t, "a voter in the last zone", func() bool {
			status, err := survivor.Health.ClusterStatus(t.Context())
			voters := map[string]int{}
			for _, n := range status.Nodes {
				if n.Role >= health.RoleVoter {
					voters[n.Attributes["zone"]]++
				}
			}
			return err == nil && voters["a"] == 2 && voters["b"] == 2 && voters["c"] == 1
		})
		for _, m := range c.nodes {
			eventually(t, "every node in sync", func() bool { return m.Health.InSync(t.Context()) == nil })
		}
		create(t, c.nodes[0].Broker, "t", nil)
		produceAll(t, c.nodes[0].Broker, "t", numbers(0, 5))
		for _, m := range c.nodes[:3] {
			c.partition(m)
			m.fs.Freeze()
			_ = m.Close() // its disk has stopped
		}
		eventually(t, "an append after the zone was lost", func() bool { return produce(survivor, "t", "v5") == nil })
		got, _ := readAll(t, survivor, "t", logreader.Start{}, 0)
		same(t, got, numbers(0, 6))
	})
}
