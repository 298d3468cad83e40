//go:build ci

package e2e

import (
	"slices"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// A client that does not retry must see no errors when a follower is killed, is paused or has a hung disk.
func TestFollowerFailureIsTransparent(t *testing.T) {
	c := threeNodes(t)
	c.create("t", c.nodes[0])
	cl := c.dial(c.nodes[0])
	some := func() {
		t.Helper()
		for range 50 {
			if _, err := cl.Produce(t.Context(), "t", record.Record{Value: []byte("v")}); err != nil {
				t.Fatal(err)
			}
		}
	}
	some()
	c.nodes[1].Kill()
	some()
	c.start(c.nodes[1])
	c.status("three nodes again", allAlive(3))
	c.nodes[2].pause()
	some()
	c.nodes[2].resume()
	c.status("three nodes again", allAlive(3))
	c.nodes[1].fault("sync hang")
	some()
	c.nodes[1].fault("sync ok")
	some()
}

// A paused leader is replaced. Any write that it acknowledges after resuming must be in the new leader's log.
func TestPausedLeaderLosesNoWrites(t *testing.T) {
	c := threeNodes(t)
	c.create("t", c.nodes[0])
	l := write(t, c.dial(c.nodes[1], c.nodes[2]), "t", "k")
	own := write(t, c.dial(c.nodes[0]), "t", "own") // some of these writes wait in the paused node's sockets
	for _, m := range []*machine{c.nodes[0], c.nodes[1]} {
		l.awaitProgress()
		own.awaitProgress()
		m.pause()
		l.awaitProgress()
		m.resume()
		c.status("three nodes again", allAlive(3))
	}
	for _, l := range []*load{l, own} {
		l.awaitProgress()
		l.end()
	}
	l.check(c.dial(c.nodes[0]), c.dial(c.nodes[1]), c.dial(c.nodes[2]))
	own.check(c.dial())
}

// With one of three nodes running, writes must fail promptly. They must resume automatically when a second node
// returns.
func TestWritesResumeWhenQuorumReturns(t *testing.T) {
	c := threeNodes(t)
	c.create("t", c.nodes[0])
	l := write(t, c.dial(), "t", "k")
	l.awaitProgress()
	c.nodes[1].Kill()
	c.nodes[2].Kill()
	c.expectWriteFails("t", status.NoQuorum)
	c.start(c.nodes[2])
	l.awaitProgress()
	c.start(c.nodes[1])
	l.awaitProgress()
	l.end()
}

// Without a control plane majority, topics cannot be created and segments cannot roll. A range that still has
// its own quorum, here a single replica, must keep accepting writes. Its segment grows until it can roll again.
func TestTopicsAcceptWritesWithoutControlPlane(t *testing.T) {
	c := threeNodes(t)
	cl := c.dial(c.nodes[0])
	settings := map[string]string{"replicas": "1", "segment-bytes": "65536"}
	if _, err := cl.Admin().CreateTopic(t.Context(), "t", client.TopicConfig{Settings: settings}); err != nil {
		t.Fatal(err)
	}
	l := write(t, cl, "t", "k")
	l.awaitProgress()
	c.nodes[1].Kill()
	c.nodes[2].Kill()
	size := func() (segments int, bytes uint64) {
		d, err := cl.Admin().DescribeTopic(t.Context(), "t")
		if err != nil {
			t.Fatal(err)
		}
		return len(d.Ranges[0].Segments), d.Bytes()
	}
	c.status("no leader", func(s *client.ClusterStatus) bool { return !s.Led })
	before, from := size()
	for now, bytes := before, from; bytes < from+2*65536; now, bytes = size() {
		if now != before {
			t.Fatalf("segment count changed without a majority: got %d, want %d", now, before)
		}
		l.awaitProgress()
	}
	c.start(c.nodes[1:]...)
	eventually(t, "a roll", func() bool {
		l.awaitProgress()
		now, _ := size()
		return now > before
	})
	l.end()
	l.check(c.dial(c.nodes[0]), c.dial(c.nodes[1]))
}

// A single node grows to three under write load. The whole topic, including old data, must become replicated.
func TestClusterGrowsFromOneNodeToThree(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	c.create("t", c.nodes[0])
	l := write(t, c.dial(), "t", "k")
	l.awaitProgress()
	c.add(2)
	c.status("a topic that is not redundant yet", func(s *client.ClusterStatus) bool {
		// The segment with one copy may be open, or already sealed because the leader has noticed the new nodes.
		return allAlive(3)(s) && s.UnhealthyTopics == 1 && s.Unhealthy[0].Copies == 1 && s.Unhealthy[0].CopiesWanted == 3
	})
	cl := c.dial()
	if err := cl.Admin().ReassignTopic(t.Context(), "t"); err != nil {
		t.Fatal(err)
	}
	c.status("a topic that is redundant, with what was written before", func(s *client.ClusterStatus) bool {
		return allAlive(3)(s) && s.UnhealthyTopics == 0
	})
	c.create("new", c.nodes[0])
	second := write(t, cl, "new", "k")
	second.awaitProgress()
	l.awaitProgress()
	c.nodes[0].Kill()
	l.awaitProgress()
	second.awaitProgress()
	second.end()
	second.check(c.dial(c.nodes[1]), c.dial(c.nodes[2]))
	l.end()
	l.check(c.dial(c.nodes[1]), c.dial(c.nodes[2]))
}

// Ranges are split and merged while nodes are killed.
func TestSplitsAndMergesAmongKills(t *testing.T) {
	c := threeNodes(t)
	c.create("t", c.nodes[0])
	cl := c.dial()
	l := write(t, cl, "t", "k")
	change := func(f func() error) {
		t.Helper()
		// A split or merge that is interrupted by a kill may need a retry.
		eventually(t, "a split or merge", func() bool {
			err := f()
			return err == nil || status.CodeOf(err) == status.InvalidArgument
		})
	}
	split := func() error { return cl.Admin().SplitTopic(t.Context(), "t", nil) }
	merge := func() error { return cl.Admin().MergeTopic(t.Context(), "t") }
	for _, m := range c.nodes {
		l.awaitProgress()
		change(split)
		change(split)
		m.Kill()
		change(merge)
		l.awaitProgress()
		c.restart(m)
	}
	l.end()
	l.check(c.dial(c.nodes[0]), c.dial(c.nodes[1]), c.dial(c.nodes[2]))
}

// A hung disk must not count toward the quorum. Writes succeed with one of three disks hung, even the leader's.
// With two hung, they stall until one recovers.
func TestHungDiskIsExcludedFromQuorum(t *testing.T) {
	c := threeNodes(t)
	c.create("t", c.nodes[0])
	l := write(t, c.dial(), "t", "k")
	l.awaitProgress()
	c.nodes[0].fault("sync hang")
	l.awaitProgress()
	c.nodes[1].fault("sync hang")
	c.expectWriteFails("t", status.NoQuorum, status.Unknown)
	c.nodes[0].fault("sync ok")
	l.awaitProgress()
	c.nodes[1].fault("sync ok")
	l.awaitProgress()
	l.end()
	l.check(c.dial(c.nodes[0]), c.dial(c.nodes[1]), c.dial(c.nodes[2]))
}

// expectWriteFails writes one record without retries and expects one of the given error codes.
func (c *cluster) expectWriteFails(topic string, codes ...status.Code) {
	c.t.Helper()
	_, err := c.dial(c.nodes[0]).Produce(c.t.Context(), topic, record.Record{Key: []byte("refused"), Value: []byte("v")})
	if !slices.Contains(codes, status.CodeOf(err)) {
		c.t.Errorf("a produce without a quorum: %v, want %v", err, codes)
	}
}
