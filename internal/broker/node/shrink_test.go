//go:build ci

package node_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/clusterops"
	"github.com/quirelog/quire/internal/broker/health"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

func awaitVoters(t *testing.T, c *testCluster) {
	t.Helper()
	eventually(t, "the voters are settled", func() bool {
		for _, m := range c.nodes {
			if m.Health.InSync(t.Context()) != nil || len(vnodesOf(t, m.Broker)[0].Voters) != planner.VoterCount(len(c.nodes)) {
				return false
			}
		}
		return true
	})
}

// All nodes but the last are drained and then removed at the same time. Each stops as soon as it is removed.
func TestClusterShrinksToOneNode(t *testing.T) {
	for _, size := range []int{2, 3, 5} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			inCluster(t, size, func(t *testing.T, c *testCluster) {
				last, leaving := c.nodes[size-1].Broker, c.nodes[:size-1]
				growVnodes(t, last, 4)
				awaitVoters(t, c)
				for i := range leaving {
					if err := last.Nodes.DrainNode(t.Context(), fmt.Sprint("n", i), true); err != nil {
						t.Fatal(err)
					}
				}
				var removing sync.WaitGroup
				for i, m := range leaving {
					removing.Go(func() {
						if err := last.Nodes.RemoveNode(t.Context(), fmt.Sprint("n", i)); err != nil {
							t.Errorf("RemoveNode(n%d) = %v, want no error", i, err)
						}
						_ = m.Close() // may report that the node was removed
					})
				}
				removing.Wait()
				create(t, last, "t", nil)
				produceAll(t, last, "t", numbers(0, 3))
			})
		})
	}
}

// A draining node loses its connections at different moments while three voters become one.
func TestShrinkingSurvivesFailureOfDrainingNode(t *testing.T) {
	for _, delay := range []time.Duration{0, 50 * time.Millisecond, 150 * time.Millisecond} {
		for failed := range 2 {
			t.Run(fmt.Sprint("n", failed, " after ", delay), func(t *testing.T) {
				inCluster(t, 3, func(t *testing.T, c *testCluster) {
					last := c.nodes[2].Broker
					growVnodes(t, last, 2)
					awaitVoters(t, c)
					for _, name := range []string{"n0", "n1"} {
						if err := last.Nodes.DrainNode(t.Context(), name, true); err != nil {
							t.Fatal(err)
						}
					}
					virtual.Sleep(delay) // on the simulated clock
					c.partition(c.nodes[failed])
					eventually(t, "each vnode has one voter", func() bool {
						return !slices.ContainsFunc(vnodesOf(t, last), func(v clusterops.VnodeStatus) bool { return len(v.Voters) != 1 })
					})
					s, err := last.Health.ClusterStatus(t.Context())
					if err != nil || s.VotersWanted != 1 {
						t.Errorf("ClusterStatus reports %d wanted voters and %v, want 1", s.VotersWanted, err)
					}
					create(t, last, "t", nil)
				})
			})
		}
	}
}

func TestDrainedNodeIsNotRemovedWhileItsVoteIsNeeded(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Broker
		awaitVoters(t, c)
		if err := b.Nodes.DrainNode(t.Context(), "n1", true); err != nil {
			t.Fatal(err)
		}
		if err := c.nodes[2].Close(); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the dead node is noticed", func() bool {
			s, err := b.Health.ClusterStatus(t.Context())
			return err == nil && s.Led && slices.ContainsFunc(s.Nodes, func(n health.NodeStatus) bool { return !n.Alive })
		})
		if err := b.Nodes.ForceRemoveNode(t.Context(), "n1"); status.CodeOf(err) != status.NodeNeeded || !strings.Contains(err.Error(), "vote") {
			t.Fatalf("ForceRemoveNode = %v, want node_needed because of the vote", err)
		}
		for _, name := range []string{"n2", "n1"} {
			if err := b.Nodes.RemoveNode(t.Context(), name); err != nil {
				t.Fatalf("RemoveNode(%s) = %v, want no error", name, err)
			}
		}
		_ = c.nodes[1].Close() // may report that the node was removed
		create(t, b, "t", nil)
	})
}

// Commit 7867cce allowed the removal of the only voter, which left the other node without a control plane.
func TestRecoverAfterRemovalOfOnlyVoter(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *testCluster) {
		awaitVoters(t, c)
		last := c.nodes[1]
		for _, n := range last.Topics.Nodes() {
			if n.Name == "n0" {
				_, _ = last.Topics.Propose(t.Context(), catalog.RemoveNode{Store: n.Store, Process: n.Process})
			}
		}
		_, _ = c.nodes[0].Close(), last.Close()
		for _, lost := range [][]string{nil, {"n9"}, {"n0", "n9"}, {"n0", "n1"}} {
			if _, err := clusterops.Recover(last.fs, "d", lost); status.CodeOf(err) != status.InvalidArgument {
				t.Errorf("Recover(%q) = %v, want invalid_argument", lost, err)
			}
		}
		report, err := clusterops.Recover(last.fs, "d", []string{"n0"})
		if err != nil {
			t.Fatal(err)
		}
		same(t, report.Lost, []string{"n0"})
		c.start(1)
		create(t, c.nodes[1].Broker, "t", nil)
	})
}
