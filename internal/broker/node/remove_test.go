//go:build ci

package node_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// Removing a dead node re-replicates its segments on the remaining nodes. A node that is alive or has the only
// replica of a segment cannot be removed.
func TestDeadNodeIsRemoved(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Broker
		create(t, b, "t", map[string]string{"segment-bytes": "64KiB", "replicas": "2"})
		create(t, c.nodes[2].Broker, "single", map[string]string{"replicas": "1"})
		var want []string
		for range 40 {
			want = append(want, fmt.Sprint(len(want), strings.Repeat("x", 10<<10)))
			if err := produce(b, "t", want[len(want)-1]); err != nil {
				t.Fatal(err)
			}
		}
		healthy := func(nodes int) func() bool {
			return func() bool {
				s, err := b.Health.ClusterStatus(t.Context())
				return err == nil && s.Led && len(s.Nodes) == nodes && s.UnhealthyTopics == 0
			}
		}
		eventually(t, "all copies", healthy(3))
		if err := b.Nodes.RemoveNode(t.Context(), "n2"); status.CodeOf(err) != status.NodeNeeded {
			t.Errorf("RemoveNode of a live node = %v, want node_needed", err)
		}
		if err := b.Nodes.RemoveNode(t.Context(), "n9"); status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("RemoveNode of an unknown node = %v, want invalid_argument", err)
		}
		if err := c.nodes[2].Close(); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the only copy of a topic is missed", func() bool {
			err := b.Nodes.RemoveNode(t.Context(), "n2")
			return status.CodeOf(err) == status.NodeNeeded && strings.Contains(err.Error(), "single")
		})
		if err := b.Topics.Admin().DeleteTopic(t.Context(), "single"); err != nil {
			t.Fatal(err)
		}
		// One of two replicas is not a majority, so the leader must first roll to a segment on another node.
		eventually(t, "the node is removed", func() bool { return b.Nodes.RemoveNode(t.Context(), "n2") == nil })
		if err := b.Nodes.RemoveNode(t.Context(), "n2"); err != nil {
			t.Errorf("second RemoveNode = %v, want no error", err)
		}
		eventually(t, "all copies are on two nodes", healthy(2))
		got, _ := readAll(t, c.nodes[1].Broker, "t", logreader.Start{}, len(want))
		same(t, got, want)

		c.begin(2)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		if err := c.nodes[2].Joined(ctx); status.CodeOf(err) != status.NodeLost {
			t.Errorf("rejoin of a removed node = %v, want node_lost", err)
		}
	})
}

// Removed nodes stay in the catalog, but cannot hold replicas.
func TestReplicasSettingDoesNotCountRemovedNodes(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Broker
		create(t, b, "t", nil)
		create(t, b, "five", map[string]string{"replicas": "5"})
		eventually(t, "the voters are settled", func() bool { return b.Health.InSync(t.Context()) == nil })
		if err := c.nodes[2].Close(); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the node is removed", func() bool { return b.Nodes.ForceRemoveNode(t.Context(), "n2") == nil })

		five := map[string]string{"replicas": "5"}
		if _, err := b.Topics.Admin().AlterTopic(t.Context(), "t", five); status.CodeOf(err) != status.NotSupported {
			t.Errorf("AlterTopic with five replicas on two nodes = %v, want not_supported", err)
		}
		if _, err := b.Topics.Admin().CreateTopic(t.Context(), "late", catalog.Log, five); status.CodeOf(err) != status.NotSupported {
			t.Errorf("CreateTopic with five replicas on two nodes = %v, want not_supported", err)
		}
		if _, err := b.Topics.Admin().AlterTopic(t.Context(), "five", map[string]string{"retention-age": "1h"}); err != nil {
			t.Errorf("AlterTopic of another setting = %v, want no error", err)
		}
		eventually(t, "the existing topic accepts writes", func() bool { return produce(b, "five", "a") == nil })
	})
}
