//go:build ci

package node_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/broker/health"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// Segments that a node missed while offline or lost with its disk are fetched from the others. Once the status
// is healthy, any one node may fail.
func TestRepairFetchesMissedSegments(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		create(t, c.nodes[0].Broker, "t", map[string]string{"segment-bytes": "64KiB"})
		create(t, c.nodes[1].Broker, "idle", nil) // an idle topic whose leader will lose its disk
		if err := produce(c.nodes[1].Broker, "idle", "v"); err != nil {
			t.Fatal(err)
		}
		var want []string
		write := func(by int) {
			t.Helper()
			for range 30 {
				want = append(want, fmt.Sprint(len(want), strings.Repeat("x", 10<<10)))
				if err := produce(c.nodes[by].Broker, "t", want[len(want)-1]); err != nil {
					t.Fatal(err)
				}
			}
		}
		whole := func(what string, at int) {
			t.Helper()
			eventually(t, what, func() bool {
				s, err := c.nodes[at].Health.ClusterStatus(t.Context())
				return err == nil && s.Led && len(s.Nodes) == 3 && s.UnhealthyTopics == 0
			})
		}
		write(0)
		if err := c.nodes[2].Close(); err != nil {
			t.Fatal(err)
		}
		write(0)
		c.start(2)
		whole("node 2 has what it missed", 0)

		if err := c.nodes[1].Close(); err != nil {
			t.Fatal(err)
		}
		c.nodes[1].fs = faultfs.New(faultfs.Config{})
		c.start(1)
		whole("node 1 has its copies on a new disk", 2)
		if err := c.nodes[0].Close(); err != nil {
			t.Fatal(err)
		}
		got, _ := readAll(t, c.nodes[1].Broker, "t", logreader.Start{}, len(want))
		same(t, got, want)
	})
}

// A flipped bit and a truncated replica on one node are repaired from the others, without affecting readers.
func TestDamagedReplicasAreRepaired(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		create(t, c.nodes[0].Broker, "t", map[string]string{"segment-bytes": "64KiB"})
		var want []string
		for range 40 {
			want = append(want, fmt.Sprint(len(want), strings.Repeat("x", 10<<10)))
			if err := produce(c.nodes[0].Broker, "t", want[len(want)-1]); err != nil {
				t.Fatal(err)
			}
		}
		eventually(t, "all copies", func() bool {
			s, err := c.nodes[0].Health.ClusterStatus(t.Context())
			return err == nil && s.Led && len(s.Nodes) == 3 && s.UnhealthyTopics == 0
		})
		segments := describe(t, c.nodes[0].Broker, "t").Segments
		damaged := c.nodes[1]
		if err := damaged.Close(); err != nil {
			t.Fatal(err)
		}
		flip := func(g int) {
			t.Helper()
			prefix := fmt.Sprintf("d/segments/%016x-", uint64(segments[g].ID))
			for _, f := range damaged.fs.Files() {
				if strings.HasPrefix(f.Path, prefix) && strings.HasSuffix(f.Path, ".seg") {
					if err := errors.Join(damaged.fs.FlipBit(f.Path, f.Size/2, 1), damaged.fs.FlipBit(f.Path, f.Size/2, 2)); err != nil {
						t.Fatal(err)
					}
					return
				}
			}
			t.Fatalf("node 1 has no segment %v", segments[g].ID)
		}
		flip(0)
		if r, err := storage.Doctor(damaged.fs, "d", true); err != nil || r.Sound() {
			t.Fatalf("%+v, %v", r, err)
		}
		c.start(1)
		flip(1)
		got, _ := readAll(t, damaged.Broker, "t", logreader.Start{}, len(want))
		same(t, got, want)
		eventually(t, "the damage is made good", func() bool {
			s, err := c.nodes[0].Health.ClusterStatus(t.Context())
			return err == nil && s.Led && len(s.Nodes) == 3 && s.UnhealthyTopics == 0 && len(damaged.Missing()) == 0
		})
		if err := damaged.Close(); err != nil {
			t.Fatal(err)
		}
		if r, err := storage.Doctor(damaged.fs, "d", false); err != nil || !r.Sound() {
			t.Errorf("Doctor after repair = %+v, %v, want no damage", r, err)
		}
	})
}

// Raising the replica count also re-replicates existing segments, including those of split ranges.
func TestRaisedReplicaCountAppliesToOldSegments(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Broker
		create(t, b, "t", map[string]string{"segment-bytes": "64KiB", "replicas": "1"})
		for i := range 20 {
			if err := produce(b, "t", fmt.Sprint(i, strings.Repeat("x", 10<<10))); err != nil {
				t.Fatal(err)
			}
		}
		if err := b.Topics.Admin().SplitTopic(t.Context(), "t", nil); err != nil {
			t.Fatal(err)
		}
		copied := func() bool {
			s, err := b.Health.ClusterStatus(t.Context())
			return err == nil && s.Led && !slices.ContainsFunc(s.Unhealthy, func(h health.TopicHealth) bool { return h.UnderReplicatedSegments > 0 })
		}
		for _, replicas := range []string{"2", "3"} {
			if _, err := b.Topics.Admin().AlterTopic(t.Context(), "t", map[string]string{"replicas": replicas}); err != nil {
				t.Fatal(err)
			}
			eventually(t, replicas+" replicas", copied)
		}
	})
}

// A segment transfer that was interrupted by a power failure completes after the restart.
func TestSegmentRepairSurvivesPowerLoss(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b, last := c.nodes[0].Broker, c.nodes[2]
		create(t, b, "t", map[string]string{"segment-bytes": "64KiB"})
		if err := last.Close(); err != nil {
			t.Fatal(err)
		}
		want := big(400)
		produceAll(t, b, "t", want)
		c.start(2)
		eventually(t, "some of the copies", func() bool {
			n, _ := nodeOf(t, b, "n2")
			return n.Missing > 0 && n.Copies > n.Missing+1
		})
		cut := last.fs.Crash(faultfs.CrashOptions{})
		_ = last.Close()
		last.fs = cut
		c.start(2)
		eventually(t, "all copies", func() bool {
			n, s := nodeOf(t, b, "n2")
			return n.Missing == 0 && s.UnhealthyTopics == 0
		})
		got, _ := readAll(t, last.Broker, "t", logreader.Start{}, len(want))
		same(t, got, want)
	})
}
