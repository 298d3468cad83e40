//go:build ci

package e2e

import "testing"

// The landing gate runs the tests in this file. The soak runs the whole package.

// This test kills and restarts each node in turn, starting with the leader.
func TestKilledNodesLoseNothing(t *testing.T) {
	c := threeNodes(t)
	c.create("t", c.nodes[0])
	l := write(t, c.dial(), "t", "k")
	for _, m := range c.nodes {
		l.awaitProgress()
		m.Kill()
		l.awaitProgress()
		c.restart(m)
	}
	l.awaitProgress()
	l.end()
	l.check(c.dial(c.nodes[0]), c.dial(c.nodes[1]), c.dial(c.nodes[2]))
}

// This test repeatedly kills all nodes at once and restarts them.
func TestKillingAllNodesLosesNothing(t *testing.T) {
	c := threeNodes(t)
	c.create("t", c.nodes[1])
	l := write(t, c.dial(), "t", "k")
	for range 3 {
		l.awaitProgress()
		c.killAll()
		c.start(c.nodes...)
	}
	l.awaitProgress()
	l.end()
	l.check(c.dial(c.nodes[0]), c.dial(c.nodes[1]), c.dial(c.nodes[2]))
}
