//go:build ci

package node_test

import (
	"context"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// refused waits for broker i to fail to join, closes it, and returns the error.
func (c *testCluster) refused(i int) error {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 20*time.Second)
	defer cancel()
	err := c.nodes[i].Joined(ctx)
	if err := c.nodes[i].Close(); err != nil {
		c.t.Fatal(err)
	}
	return err
}

// An old copy of a data directory lacks promises and writes that the cluster relies on, so it is rejected. An
// empty directory can replace it, and a directory that was merely moved opens normally.
func TestOutdatedDirectoryIsRejected(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b, last := c.nodes[0].Broker, c.nodes[2]
		create(t, b, "t", nil)
		produceAll(t, b, "t", numbers(0, 20))
		old := last.fs.Crash(faultfs.CrashOptions{})
		produceAll(t, b, "t", numbers(20, 40))
		at := last.Written()
		eventually(t, "the others hear how far the store is", func() bool {
			n, _ := nodeOf(t, b, "n2")
			return n.Written >= at
		})
		if err := last.Close(); err != nil {
			t.Fatal(err)
		}
		moved := last.fs.Crash(faultfs.CrashOptions{})
		last.fs = old
		c.begin(2)
		if err := c.refused(2); status.CodeOf(err) != status.DataOutdated {
			t.Fatalf("start from an outdated directory = %v, want data_outdated", err)
		}
		last.fs = moved
		c.start(2)
		if err := last.Close(); err != nil {
			t.Fatal(err)
		}
		last.fs = faultfs.New(faultfs.Config{})
		c.start(2)
		eventually(t, "all copies, with an empty directory", func() bool {
			s, err := b.Health.ClusterStatus(t.Context())
			return err == nil && len(s.Nodes) == 3 && s.UnhealthyTopics == 0
		})
		got, _ := readAll(t, last.Broker, "t", logreader.Start{}, 40)
		same(t, got, numbers(0, 40))
	})
}

func TestNodeThatDialsOutdatedPeerKeepsRunning(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b, last := c.nodes[0].Broker, c.nodes[2]
		old := last.fs.Crash(faultfs.CrashOptions{})
		create(t, b, "t", nil)
		produceAll(t, b, "t", numbers(0, 20))
		virtual.Sleep(time.Second) // the others hear how far the store is
		if err := last.Close(); err != nil {
			t.Fatal(err)
		}
		last.fs = old
		c.begin(2)
		virtual.Sleep(2 * time.Second) // the others dial it before it exits
		if err := c.refused(2); status.CodeOf(err) != status.DataOutdated {
			t.Errorf("the outdated node got %v, want data_outdated", err)
		}
		for i, healthy := range c.nodes[:2] {
			if len(healthy.Refused()) > 0 {
				t.Errorf("healthy node %d stops with: %v", i, <-healthy.Refused())
			}
		}
	})
}

// A copy of a data directory is rejected while the original is running, and the original is unaffected.
func TestDuplicateDirectoryIsRejected(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Broker
		create(t, b, "t", nil)
		produceAll(t, b, "t", numbers(0, 20))
		c.nodes = append(c.nodes, &member{fs: c.nodes[2].fs.Crash(faultfs.CrashOptions{})})
		c.begin(3)
		if err := c.refused(3); status.CodeOf(err) != status.DataOutdated && status.CodeOf(err) != status.DataLocked {
			t.Fatalf("start from a copied directory = %v, want data_outdated or data_locked", err)
		}
		produceAll(t, c.nodes[2].Broker, "t", numbers(20, 40))
		got, _ := readAll(t, c.nodes[2].Broker, "t", logreader.Start{}, 40)
		same(t, got, numbers(0, 40))
	})
}
