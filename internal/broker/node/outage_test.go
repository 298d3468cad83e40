//go:build ci

package node_test

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/status"
)

// A broker that has served no reads yet resolves the same end as the others, and accepts their cursors.
func TestAllBrokersResolveSameEnd(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		create(t, c.nodes[0].Broker, "t", nil)
		produceAll(t, c.nodes[0].Broker, "t", numbers(0, 20))
		end := func(m *member) logreader.Start {
			d, err := m.Logs.Fetch(t.Context(), logreader.FetchRequest{Topic: "t", Start: logreader.Start{Kind: logreader.StartEnd}})
			if err != nil {
				t.Fatal(err)
			}
			return logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}
		}
		first, second := end(c.nodes[0]), end(c.nodes[1])
		produceAll(t, c.nodes[0].Broker, "t", numbers(20, 25))
		for _, start := range []logreader.Start{first, second} {
			got, _ := readAll(t, c.nodes[2].Broker, "t", start, 0)
			same(t, got, numbers(20, 25))
		}
		if got := describe(t, c.nodes[1].Broker, "t").Records; got != 25 {
			t.Errorf("Describe reports %d records, want 25", got)
		}
	})
}

// Without a quorum, an append fails instead of hanging. Appends resume automatically when the quorum is back.
func TestAppendWithoutQuorumFailsInTime(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		create(t, c.nodes[0].Broker, "t", nil)
		produceAll(t, c.nodes[0].Broker, "t", numbers(0, 5))
		for _, m := range c.nodes[1:] {
			if err := m.Close(); err != nil {
				t.Fatal(err)
			}
		}
		err := produce(c.nodes[0].Broker, "t", "v5")
		if code := status.CodeOf(err); code != status.NoQuorum && code != status.Unavailable {
			t.Errorf("an append without a quorum: %v", err)
		}
		c.start(1)
		eventually(t, "an append with a quorum", func() bool { return produce(c.nodes[0].Broker, "t", "v6") == nil })
	})
}

// If the only replica of a counter's log is offline, the new leader waits for it instead of opening one segment
// after another.
func TestRecoveryWaitsForOfflineReplica(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *testCluster) {
		createKeyed(t, c.nodes[0].Broker, "n", catalog.Counter)
		add := leader.KeyWrite{Topic: "n", Key: []byte("k"), Change: leader.KeyAdd, Delta: 1}
		if _, err := write(c.nodes[0].Broker, add); err != nil {
			t.Fatal(err)
		}
		c.maintenance = 3 * time.Second // repair would replicate the log after five intervals
		for i := 1; i < 3; i++ {
			c.nodes = append(c.nodes, &member{fs: faultfs.New(faultfs.Config{})})
			c.start(i)
		}
		eventually(t, "a segment on three stores", func() bool {
			_ = c.nodes[0].Topics.Admin().RestripeTopic(t.Context(), "n")
			s, err := c.nodes[0].Health.ClusterStatus(t.Context())
			return err == nil && len(s.Unhealthy) == 1 && s.Unhealthy[0].UnderReplicated == 0
		})
		if err := c.nodes[0].Close(); err != nil {
			t.Fatal(err)
		}
		refused := func() {
			t.Helper()
			if _, err := write(c.nodes[1].Broker, add); err == nil {
				t.Error("add succeeded although the counter's sum is unavailable")
			}
		}
		refused()
		epoch := describe(t, c.nodes[1].Broker, "n").Epoch
		refused()
		if now := describe(t, c.nodes[1].Broker, "n").Epoch; now != epoch {
			t.Errorf("the range went from epoch %d to %d while it waited", epoch, now)
		}
		c.start(0)
		eventually(t, "an addition with all stores", func() bool {
			_, err := write(c.nodes[1].Broker, add)
			return err == nil
		})
	})
}

// A broker that has founded its own cluster fails when told to join another. If it kept running, its records
// would be mistaken for replicated.
func TestFounderCannotJoinOtherCluster(t *testing.T) {
	c, other := newTestCluster(t, 1), newTestCluster(t, 1)
	m := other.nodes[0]
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	other.nodes = []*member{c.nodes[0], m}
	other.begin(1)
	if err := m.Joined(t.Context()); status.CodeOf(err) != status.InvalidArgument {
		t.Errorf("join of a broker from another cluster = %v, want invalid_argument", err)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	other.nodes = []*member{m}
	other.start(0) // without a join address it starts as before
}

// A node that returns with its old disk after being replaced reports node_lost instead of waiting to join.
func TestReplacedNodeReportsNodeLost(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		disk := c.nodes[2].fs
		if err := c.nodes[2].Close(); err != nil {
			t.Fatal(err)
		}
		c.nodes[2].fs = faultfs.New(faultfs.Config{})
		c.start(2)
		if err := c.nodes[2].Close(); err != nil {
			t.Fatal(err)
		}
		c.nodes[2].fs = disk
		c.begin(2)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		if err := c.nodes[2].Joined(ctx); status.CodeOf(err) != status.NodeLost {
			t.Errorf("join of a replaced node = %v, want node_lost", err)
		}
	})
}

// When only the leader's disk is full, another replica takes over, whichever broker receives the append. Only
// appends in flight may have an unknown outcome.
func TestFullLeaderDiskCausesFailover(t *testing.T) {
	inCluster(t, 0, func(t *testing.T, c *testCluster) {
		for i, capacity := range []int64{4 << 20, 0, 0} {
			c.nodes = append(c.nodes, &member{fs: faultfs.New(faultfs.Config{Capacity: capacity})})
			c.start(i)
		}
		create(t, c.nodes[0].Broker, "t", nil)
		filler := string(bytes.Repeat([]byte("x"), 100<<10))
		for i := range 60 {
			if err := produce(c.nodes[i%2].Broker, "t", filler); err != nil && status.CodeOf(err) != status.Unknown {
				t.Fatalf("batch %d of 100 KiB: %v", i, err)
			}
		}
		if err := produce(c.nodes[0].Broker, "t", filler); err != nil {
			t.Errorf("append through the broker with a full disk: %v", err)
		}
	})
}

// When a majority of disks is full, appends fail with disk_full and the status names the nodes. Appends resume
// automatically once space is freed.
func TestFullMajorityReportsDiskFull(t *testing.T) {
	inCluster(t, 0, func(t *testing.T, c *testCluster) {
		for i, capacity := range []int64{0, 8 << 20, 8 << 20} {
			m := &member{fs: faultfs.New(faultfs.Config{Capacity: capacity})}
			if capacity > 0 {
				m.reserve = 2 << 20
			}
			c.nodes = append(c.nodes, m)
			c.start(i)
		}
		create(t, c.nodes[0].Broker, "t", map[string]string{"segment-bytes": "1MiB", "retention-bytes": "1MiB"})
		create(t, c.nodes[0].Broker, "large", nil)
		filler := string(bytes.Repeat([]byte("x"), 100<<10))
		eventually(t, "a refusal for the disks", func() bool {
			err := produce(c.nodes[0].Broker, "large", filler)
			return status.CodeOf(err) == status.DiskFull
		})
		for _, m := range c.nodes {
			if err := produce(m.Broker, "large", filler); status.CodeOf(err) != status.DiskFull {
				t.Errorf("another append: %v", err)
			}
		}
		s, err := c.nodes[0].Health.ClusterStatus(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for i, n := range s.Nodes {
			if full := i > 0; n.DiskFull != full {
				t.Errorf("node %s: DiskFull = %v", n.Name, n.DiskFull)
			}
		}
		if len(s.Unhealthy) == 0 || s.Unhealthy[0].Blocked == 0 {
			t.Errorf("no topic is reported as blocked: %+v", s.Unhealthy)
		}
		if err := c.nodes[0].Topics.Admin().DeleteTopic(t.Context(), "large"); err != nil {
			t.Fatal(err)
		}
		eventually(t, "an append with room again", func() bool { return produce(c.nodes[0].Broker, "t", "v") == nil })
	})
}
