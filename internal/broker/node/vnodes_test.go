//go:build ci

package node_test

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/broker/clusterops"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/status"
)

func vnodesOf(t *testing.T, b *node.Broker) []clusterops.VnodeStatus {
	t.Helper()
	s, err := b.Health.ClusterStatus(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return s.Vnodes
}

func growVnodes(t *testing.T, b *node.Broker, to int) {
	t.Helper()
	eventually(t, "more vnodes", func() bool { return b.Vnodes.GrowVnodes(t.Context(), to) == nil })
}

// someTopics creates n topics, each with one record that holds the topic's name.
func someTopics(t *testing.T, b *node.Broker, n int) (names []string) {
	t.Helper()
	for i := range n {
		names = append(names, fmt.Sprintf("t%02d", i))
		create(t, b, names[i], nil)
		produceAll(t, b, names[i], names[i:])
	}
	return names
}

// hasTopics checks that the broker lists exactly the given topics from someTopics and can read their records.
func hasTopics(t *testing.T, b *node.Broker, names []string) {
	t.Helper()
	for _, name := range names {
		got, _ := readAll(t, b, name, logreader.Start{}, 0)
		same(t, got, []string{name})
	}
	list, _, err := b.Tenants.ListTopics(t.Context(), false, "", 0)
	if err != nil {
		t.Fatal(err)
	}
	var listed []string
	for _, info := range list {
		listed = append(listed, info.Name)
	}
	same(t, listed, names)
}

func TestVnodesSplitBySize(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := open(t, faultfs.New(faultfs.Config{}), func(c *node.Config) { c.VnodeTopics, c.MaintenanceInterval = 10, 10*time.Millisecond })
		names := someTopics(t, b, 30)
		eventually(t, "small vnodes", func() bool {
			return !slices.ContainsFunc(vnodesOf(t, b), func(v clusterops.VnodeStatus) bool { return v.Topics >= 10 })
		})
		if n := len(vnodesOf(t, b)); n > 8 {
			t.Errorf("%d vnodes for 30 topics", n)
		}
		hasTopics(t, b, names)
	})
}

// A power failure or full disk is injected at each write of GrowVnodes. No topic is lost or duplicated, and a
// request that was stored completes on its own.
func TestVnodeGrowthSurvivesFaultAtEachStep(t *testing.T) {
	t.Parallel()
	for _, fault := range []faultfs.Fault{{Crash: true}, {Err: syscall.ENOSPC}} {
		resumed := 0
		for step, done := 0, false; !done; step++ {
			synctest.Test(t, func(t *testing.T) {
				vnodes := 0
				if vnodes, done = growUnder(t, fault, step); vnodes != 1 && vnodes != 5 {
					t.Errorf("%+v at step %d leaves %d vnodes", fault, step, vnodes)
				} else if vnodes == 5 && !done {
					resumed++
				}
			})
			done = done || t.Failed()
		}
		if resumed < 4 {
			t.Errorf("%+v: only %d growths were resumed", fault, resumed)
		}
	}
}

// growUnder grows to five vnodes on a disk that fails from the given write onwards. It returns the final number
// of vnodes, and whether the growth finished before the fault.
func growUnder(t *testing.T, fault faultfs.Fault, step int) (vnodes int, done bool) {
	fs := faultfs.New(faultfs.Config{})
	b := open(t, fs)
	names := someTopics(t, b, 8)
	fs.SetInjector(func(op faultfs.Op) (f faultfs.Fault) {
		// The journal is preallocated, so it cannot run out of space.
		if op.Kind.Changes() && (fault.Crash || op.Len > 0 && !strings.Contains(op.Path, "journal")) {
			if step--; step < 0 {
				f = fault
			}
		}
		return f
	})
	done = b.Vnodes.GrowVnodes(t.Context(), 5) == nil
	grown := func() bool {
		list := vnodesOf(t, b)
		vnodes = len(list)
		return !slices.ContainsFunc(list, func(v clusterops.VnodeStatus) bool { return v.Splitting || !v.Led })
	}
	if fs.SetInjector(nil); !fault.Crash {
		eventually(t, "the end of the growth without a restart", grown)
	}
	image := fs.Crash(faultfs.CrashOptions{})
	_ = b.Close()
	b = open(t, image)
	hasTopics(t, b, names)
	eventually(t, "the end of the growth", grown)
	hasTopics(t, b, names)
	return vnodes, done
}

// Joining nodes receive all vnodes and become voters and leaders. A node that leaves is replaced in every
// vnode.
func TestVnodeVotersFollowMembership(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *testCluster) {
		names := someTopics(t, c.nodes[0].Broker, 8)
		growVnodes(t, c.nodes[0].Broker, 4)
		join := func() *node.Broker {
			c.nodes = append(c.nodes, &member{fs: faultfs.New(faultfs.Config{})})
			c.start(len(c.nodes) - 1)
			return c.nodes[len(c.nodes)-1].Broker
		}
		b := join()
		hasTopics(t, b, names)
		spreadOver := func(voters ...string) {
			eventually(t, fmt.Sprint("votes and leaders on ", voters), func() bool {
				leaders := map[string]bool{}
				for _, v := range vnodesOf(t, b) {
					if leaders[v.Leader] = true; !v.Led || !slices.Equal(v.Voters, voters) {
						return false
					}
				}
				return len(leaders) == len(voters)
			})
		}
		join()
		spreadOver("n0", "n1", "n2")
		last := join()
		if err := b.Nodes.DrainNode(t.Context(), "n0", true); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the removal", func() bool { return b.Nodes.RemoveNode(t.Context(), "n0") == nil })
		_ = c.nodes[0].Close()
		spreadOver("n1", "n2", "n3")
		hasTopics(t, last, names)
	})
}

func TestVnodeSplitRequiresMajority(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Broker
		eventually(t, "three voters", func() bool { return len(vnodesOf(t, b)[0].Voters) == 3 })
		growVnodes(t, b, 2)
		c.partition(c.nodes[0])
		if err := b.Vnodes.GrowVnodes(t.Context(), 4); status.CodeOf(err) != status.Unavailable || !strings.Contains(err.Error(), "a majority of n0, n1, n2") {
			t.Errorf("a growth without a majority: %v", err)
		}
		growVnodes(t, c.nodes[1].Broker, 3) // would fail if the request for four had been stored
	})
}
