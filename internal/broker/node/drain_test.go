//go:build ci

package node_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/broker/health"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/status"
)

// big returns n values of 10 KiB, enough to roll small segments every few records.
func big(n int) (values []string) {
	for i := range n {
		values = append(values, fmt.Sprint(i, strings.Repeat("x", 10<<10)))
	}
	return values
}

// nodeOf returns the status of the named node and of the cluster.
func nodeOf(t *testing.T, b *node.Broker, name string) (n health.NodeStatus, s health.ClusterStatus) {
	t.Helper()
	s, err := b.Health.ClusterStatus(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range s.Nodes {
		if n.Name == name {
			return n, s
		}
	}
	t.Fatalf("node %s not found", name)
	return n, s
}

// A draining node keeps serving while its ranges and replicas move away. It can then be removed without losing
// data.
func TestNodeIsDrainedAndRemoved(t *testing.T) {
	inCluster(t, 4, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Broker
		want := big(40)
		create(t, c.nodes[3].Broker, "t", map[string]string{"segment-bytes": "64KiB"})
		create(t, c.nodes[3].Broker, "single", map[string]string{"segment-bytes": "64KiB", "replicas": "1"})
		create(t, c.nodes[3].Broker, "idle", nil)
		for _, topic := range []string{"t", "single"} {
			produceAll(t, c.nodes[3].Broker, topic, want)
		}
		for i := range 8 { // led by another node; some have a replica on n3
			create(t, b, fmt.Sprint("other", i), nil)
			produceAll(t, b, fmt.Sprint("other", i), numbers(0, 1))
		}
		if err := b.Nodes.RemoveNode(t.Context(), "n3"); status.CodeOf(err) != status.NodeNeeded {
			t.Errorf("RemoveNode of an undrained node = %v, want node_needed", err)
		}
		if err := b.Nodes.DrainNode(t.Context(), "n3", true); err != nil {
			t.Fatal(err)
		}
		more := 0
		eventually(t, "the node is drained", func() bool {
			if err := produce(c.nodes[more%4].Broker, "t", fmt.Sprint("v", more)); err != nil {
				t.Fatalf("append during the drain: %v", err)
			}
			want, more = append(want, fmt.Sprint("v", more)), more+1
			n, _ := nodeOf(t, b, "n3")
			return n.Draining && n.Leads+n.Copies == 0
		})
		if err := b.Nodes.RemoveNode(t.Context(), "n3"); err != nil {
			t.Fatal(err)
		}
		if err := <-c.nodes[3].Refused(); status.CodeOf(err) != status.NodeLost {
			t.Errorf("removed node got %v, want node_lost", err)
		}
		if err := produce(c.nodes[3].Broker, "t", "last"); err != nil {
			t.Errorf("append through the stopping node: %v", err)
		}
		want = append(want, "last")
		if err := c.nodes[3].Close(); err != nil {
			t.Fatal(err)
		}
		eventually(t, "all copies on three nodes", func() bool {
			s, err := b.Health.ClusterStatus(t.Context())
			return err == nil && len(s.Nodes) == 3 && s.UnhealthyTopics == 0
		})
		got, _ := readAll(t, b, "t", logreader.Start{}, len(want))
		same(t, got, want)
		got, _ = readAll(t, b, "single", logreader.Start{}, 40)
		same(t, got, want[:40])
	})
}

// A rebalance moves a share of the existing segments to a new node.
func TestOldSegmentsMoveToNewNodes(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Broker
		create(t, b, "t", map[string]string{"segment-bytes": "64KiB"})
		want := big(60)
		produceAll(t, b, "t", want)
		c.nodes = append(c.nodes, &member{fs: faultfs.New(faultfs.Config{})})
		c.start(3)
		if err := b.Nodes.Rebalance(t.Context(), true); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the new node has its share", func() bool {
			n, s := nodeOf(t, b, "n3")
			return !s.Rebalancing && n.Copies > 1 && n.Missing == 0 && s.UnhealthyTopics == 0
		})
		segments := 0
		for _, name := range []string{"n0", "n1", "n2"} {
			n, _ := nodeOf(t, b, name)
			segments += int(n.Copies)
		}
		if n, _ := nodeOf(t, b, "n3"); int(n.Copies) > segments {
			t.Errorf("the new node has %d segments, and the others %d", n.Copies, segments)
		}
		got, _ := readAll(t, b, "t", logreader.Start{}, len(want))
		same(t, got, want)
	})
}
