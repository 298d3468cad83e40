//go:build ci

package e2e

import (
	"testing"
)

// cut blocks traffic in one direction between two nodes, regardless of which node opened the connection.
func (c *cluster) cut(from, to *machine) {
	c.t.Helper()
	from.fault("peer " + to.peer + " mute")
	to.fault("peer " + from.peer + " deaf")
}

// heal removes all partitions.
func (c *cluster) heal() {
	c.t.Helper()
	for _, m := range c.nodes {
		m.fault("peer all ok")
	}
}

// The leader is partitioned from the other nodes: first in both directions, then outbound only, then inbound
// only. Clients can still reach all nodes.
func TestPartitionedLeaderLosesNoWrites(t *testing.T) {
	c := threeNodes(t)
	c.create("t", c.nodes[0])
	l := write(t, c.dial(), "t", "k")
	p, others := c.nodes[0], c.nodes[1:]
	for _, ways := range [][2]bool{{true, true}, {true, false}, {false, true}} {
		l.awaitProgress()
		for _, m := range others {
			if ways[0] {
				c.cut(p, m)
			}
			if ways[1] {
				c.cut(m, p)
			}
		}
		l.awaitProgress()
		c.heal()
		c.status("three nodes again", allAlive(3))
		// Make p the leader again if it lost leadership.
		if err := c.dial(p).Admin().ReassignTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
	}
	l.awaitProgress()
	l.end()
	l.check(c.dial(c.nodes[0]), c.dial(c.nodes[1]), c.dial(c.nodes[2]))
}

// Clock skew of an hour must be harmless, even when a node with a slow clock becomes the leader.
func TestClocksAnHourApart(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.nodes[0].fault("clock 1h")
	c.nodes[2].fault("clock -1h")
	c.status("three nodes", allAlive(3))
	c.create("t", c.nodes[0])
	l := write(t, c.dial(), "t", "k")
	for _, m := range c.nodes {
		l.awaitProgress()
		m.Kill()
		l.awaitProgress()
		c.restart(m)
	}
	l.end()
	l.check(c.dial(c.nodes[0]), c.dial(c.nodes[1]), c.dial(c.nodes[2]))
}
