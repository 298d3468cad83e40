//go:build ci

package node_test

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/broker/health"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
)

// sealSegments gives a topic at least n sealed segments, and returns the number of records that this took.
// A reassignment that overlaps the previous one opens no segment of its own.
func sealSegments(t *testing.T, b *node.Broker, topic string, n int) (records int) {
	t.Helper()
	for ; len(describe(t, b, topic).Segments) <= n; records++ {
		produceAll(t, b, topic, []string{"v"})
		if err := b.Topics.Admin().RestripeTopic(t.Context(), topic); err != nil {
			t.Fatal(err)
		}
	}
	return records
}

func TestVnodeSplitsForItsSegments(t *testing.T) {
	b := open(t, vfs.NewMem(), func(c *node.Config) { c.VnodeSnapshotBytes = 16 << 10 })
	names := someTopics(t, b, 4)
	records := map[string]int{}
	for _, name := range names {
		records[name] = 1 + sealSegments(t, b, name, 20)
	}
	eventually(t, "a second vnode", func() bool { return len(vnodesOf(t, b)) > 1 })
	for _, name := range names {
		if got, _ := readAll(t, b, name, logreader.Start{}, 0); len(got) != records[name] {
			t.Errorf("%s has %d records after the split, want %d", name, len(got), records[name])
		}
	}
}

func TestUnsplittableVnodeIsReported(t *testing.T) {
	const limit = 8 << 10
	registry := prometheus.NewRegistry()
	b := open(t, vfs.NewMem(), func(c *node.Config) { c.VnodeSnapshotBytes, c.Registry = limit, registry })
	create(t, b, "orders", nil)
	sealSegments(t, b, "orders", 80)
	var s health.ClusterStatus
	eventually(t, "a warning", func() bool {
		s, _ = b.Health.ClusterStatus(t.Context())
		return len(s.Warnings) == 1
	})
	if !strings.Contains(s.Warnings[0], "one topic fills it") || !strings.Contains(s.Warnings[0], "orders") || len(s.Vnodes) != 1 {
		t.Errorf("%d vnodes, warning %q", len(s.Vnodes), s.Warnings[0])
	}
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	gauges := map[string]float64{}
	for _, f := range families {
		gauges[f.GetName()] = f.Metric[0].GetGauge().GetValue()
	}
	if size, most := gauges["quire_vnode_snapshot_bytes"], gauges["quire_vnode_snapshot_limit_bytes"]; size < limit/2 || most != limit {
		t.Errorf("the metrics report %v of %v bytes", size, most)
	}
}
