//go:build ci

package node_test

import (
	"maps"
	"testing"

	"github.com/quirelog/quire/internal/broker/health"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// The status reports under-replicated topics as the cluster grows and loses nodes, even without a control plane
// leader.
func TestStatusReportsUnderReplication(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *testCluster) {
		create(t, c.nodes[0].Broker, "t", nil)
		status := func(i int) health.ClusterStatus {
			s, err := c.nodes[i].Health.ClusterStatus(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
		if s := status(0); len(s.Nodes) != 1 || !s.Led || s.UnhealthyTopics != 0 || s.Topics != 1 || s.Nodes[0].Role != health.RoleLeader {
			t.Errorf("one node: %+v", s)
		}
		c.add(2)
		eventually(t, "three voters, and three replicas of a topic that had one", func() bool {
			s := status(2)
			voters := 0
			for _, n := range s.Nodes {
				if n.Alive && n.Role >= health.RoleVoter {
					voters++
				}
			}
			return voters == 3 && s.UnhealthyTopics == 0
		})
		create(t, c.nodes[1].Broker, "u", nil)
		if err := c.nodes[2].Close(); err != nil {
			t.Fatal(err)
		}
		eventually(t, "a dead node", func() bool {
			s := status(1)
			return s.Led && len(s.Nodes) == 3 && !s.Nodes[2].Alive && s.UnhealthyTopics == 2 &&
				s.Unhealthy[0] == health.TopicHealth{Topic: "t", Ranges: 1, UnderReplicated: 1, Copies: 2, Wanted: 3} && s.Unhealthy[1].Topic == "u"
		})
		if err := c.nodes[1].Close(); err != nil {
			t.Fatal(err)
		}
		eventually(t, "no leader", func() bool {
			s := status(0)
			return !s.Led && s.Nodes[0].Alive && !s.Nodes[1].Alive && s.UnhealthyTopics == 2 && s.Unhealthy[0].Blocked == 1
		})
	})
}

func TestLivenessReportsPartitionedNode(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		eventually(t, "three voters", func() bool {
			s, err := c.nodes[0].Health.ClusterStatus(t.Context())
			return err == nil && len(s.Vnodes[0].Voters) == 3
		})
		c.partition(c.nodes[2])
		want := map[string]bool{"127.0.0.1:1": true, "127.0.0.1:2": true, "127.0.0.1:3": false}
		eventually(t, "one dead node", func() bool {
			m, alive := c.nodes[1].Health.Liveness(t.Context()), map[string]bool{}
			for _, n := range m.Nodes {
				alive[n.Listen] = n.Alive
			}
			return m.Led && maps.Equal(alive, want)
		})
		if c.nodes[2].Health.Liveness(t.Context()).Led {
			t.Error("the partitioned node reports a control plane leader")
		}
	})
}

// add starts n more brokers.
func (c *testCluster) add(n int) {
	c.t.Helper()
	for range n {
		c.nodes = append(c.nodes, &member{fs: faultfs.New(faultfs.Config{})})
		c.start(len(c.nodes) - 1)
	}
}
