//go:build ci

package node_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// drainWithNodeDown stops n2, and starts to drain n1 once n2 is reported as down.
func (c *testCluster) drainWithNodeDown(t *testing.T) {
	b := c.nodes[0].Broker
	t.Helper()
	eventually(t, "the voters are settled", func() bool { return b.Health.InSync(t.Context()) == nil })
	if err := c.nodes[2].Close(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the node is down", func() bool {
		n, _ := nodeOf(t, b, "n2")
		return !n.Alive
	})
	if err := b.Nodes.DrainNode(t.Context(), "n1", true); err != nil {
		t.Fatal(err)
	}
}

// With one of four nodes down, a drain would leave two live copies. It waits and reports why. A fifth node lets it
// finish although the other node is still down.
func TestDrainWhileAnotherNodeIsDown(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Broker
		create(t, b, "t", map[string]string{"segment-bytes": "64KiB"})
		want := big(10)
		produceAll(t, b, "t", want)
		c.grow(1)
		c.drainWithNodeDown(t)
		stalled := func(p *quirev1.Problem) bool {
			return p.Kind == "drain_stalled" && p.Node == "n1" && strings.HasSuffix(p.Cause, "down: n2") &&
				strings.Contains(p.Remedy, "add a node")
		}
		eventually(t, "the status reports the stalled drain", func() bool {
			_, s := nodeOf(t, b, "n1")
			return slices.ContainsFunc(s.Problems(), stalled)
		})
		c.grow(1)
		eventually(t, "the node is drained", func() bool {
			n, s := nodeOf(t, b, "n1")
			return n.Leads+n.Copies == 0 && s.UnhealthyTopics == 0 && !slices.ContainsFunc(s.Problems(), stalled)
		})
		got, _ := readAll(t, b, "t", logreader.Start{}, len(want))
		same(t, got, want)
	})
}

// With one of three nodes down, every range needs the draining node for its majority.
func TestDrainKeepsMajorityOfLiveReplicas(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Broker
		create(t, c.nodes[1].Broker, "t", nil)
		c.drainWithNodeDown(t)
		eventually(t, "the draining node leads no range", func() bool {
			n, _ := nodeOf(t, b, "n1")
			return n.Leads == 0
		})
		create(t, b, "new", nil)
		produceAll(t, b, "t", big(1))
		produceAll(t, b, "new", big(1))
		if _, s := nodeOf(t, b, "n1"); !slices.ContainsFunc(s.Problems(), func(p *quirev1.Problem) bool { return p.Kind == "drain_stalled" }) {
			t.Errorf("got the problems %v, want a stalled drain", s.Problems())
		}
	})
}

// One node is not a majority of three replicas, so the drain waits although no node is down.
func TestDrainWithoutRemainingMajorityReportsStall(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Broker
		create(t, b, "t", map[string]string{"replicas": "3"})
		produceAll(t, b, "t", numbers(0, 1))
		c.drainWithNodeDown(t)
		eventually(t, "the dead node is removed", func() bool { return b.Nodes.RemoveNode(t.Context(), "n2") == nil })
		stalled := func(p *quirev1.Problem) bool {
			return p.Kind == "drain_stalled" && strings.HasSuffix(p.Cause, "topic t") &&
				strings.Contains(p.Remedy, "lower the topic's replicas setting to 1 or less")
		}
		eventually(t, "the status reports the stalled drain", func() bool {
			_, s := nodeOf(t, b, "n1")
			return slices.ContainsFunc(s.Problems(), stalled)
		})
		if _, err := b.Topics.Admin().AlterTopic(t.Context(), "t", map[string]string{"replicas": "1"}); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the node is drained", func() bool {
			n, s := nodeOf(t, b, "n1")
			return n.Leads+n.Copies == 0 && !slices.ContainsFunc(s.Problems(), stalled)
		})
		got, _ := readAll(t, b, "t", logreader.Start{}, 1)
		same(t, got, numbers(0, 1))
	})
}

// A rebalance cannot verify the copies on a node that is down, so it reports that it waits for the node.
func TestRebalanceReportsDownNode(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Broker
		create(t, b, "t", map[string]string{"segment-bytes": "64KiB"})
		produceAll(t, b, "t", big(200)) // enough segments that some of them belong on the new node
		c.grow(1)
		eventually(t, "the voters are settled", func() bool { return b.Health.InSync(t.Context()) == nil })
		if err := c.nodes[2].Close(); err != nil {
			t.Fatal(err)
		}
		if err := b.Nodes.Rebalance(t.Context(), true); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the status reports the stalled rebalance", func() bool {
			_, s := nodeOf(t, b, "n2")
			return slices.ContainsFunc(s.Problems(), func(p *quirev1.Problem) bool {
				return p.Kind == "rebalance_stalled" && strings.HasSuffix(p.Cause, "down: n2")
			})
		})
		c.start(2)
		eventually(t, "the rebalance finishes", func() bool {
			_, s := nodeOf(t, b, "n2")
			return !s.Rebalancing && len(s.Problems()) == 0
		})
	})
}
