//go:build ci

package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// While nodes are killed, a group must receive every record in key order and never receive a committed record
// again.
func TestGroupsAmongKills(t *testing.T) {
	c := threeNodes(t)
	g := c.startGroup(c.nodes[0])
	for _, m := range c.nodes {
		g.awaitProgress()
		m.Kill()
		g.awaitProgress()
		c.restart(m)
	}
	g.awaitProgress()
	g.end(c.dial())
}

// This test repeatedly kills all nodes at once and restarts them.
func TestGroupsAfterAPowerCut(t *testing.T) {
	c := threeNodes(t)
	g := c.startGroup(c.nodes[0])
	for range 3 {
		g.awaitProgress()
		c.killAll()
		c.start(c.nodes...)
	}
	g.awaitProgress()
	g.end(c.dial())
}

// Members join, leave and crash while nodes are killed.
func TestGroupsWhoseMembersComeAndGo(t *testing.T) {
	c := threeNodes(t)
	g := c.startGroup(c.nodes[0])
	for _, m := range c.nodes[:2] {
		h, v := g.join(c.nodes[2]), g.join(c.nodes[2])
		g.awaitProgress()
		g.leaveGracefully(h)
		m.Kill()
		g.awaitProgress()
		g.vanishes(v)
		c.restart(m)
		g.join(m)
		g.awaitProgress()
	}
	g.end(c.dial())
}

// The coordinator is paused and later resumes.
func TestGroupsSurviveCoordinatorPause(t *testing.T) {
	c := threeNodes(t)
	g := c.startGroup(c.nodes[0])
	for _, m := range c.nodes[:2] {
		g.awaitProgress()
		m.pause()
		g.awaitProgress()
		m.resume()
		g.awaitProgress()
		c.status("three nodes again", allAlive(3))
	}
	g.end(c.dial())
}

// The coordinator is partitioned from the other nodes, but members can still reach it.
func TestGroupsSurviveCoordinatorPartition(t *testing.T) {
	c := threeNodes(t)
	g := c.startGroup(c.nodes[0])
	g.awaitProgress()
	for _, m := range c.nodes[1:] {
		c.cut(c.nodes[0], m)
		c.cut(m, c.nodes[0])
	}
	g.awaitProgress()
	g.awaitProgress()
	c.heal()
	c.status("three nodes again", allAlive(3))
	g.awaitProgress()
	g.end(c.dial())
}

// The group's topic is split and merged while nodes are killed.
func TestGroupsAmongSplits(t *testing.T) {
	c := threeNodes(t)
	g := c.startGroup(c.nodes[0])
	cl := c.dial()
	for _, m := range c.nodes[:2] {
		g.awaitProgress()
		c.reshape(cl.Admin().SplitTopic)
		c.reshape(cl.Admin().SplitTopic)
		g.awaitProgress()
		m.Kill()
		c.reshape(func(ctx context.Context, topic string, _ []byte) error { return cl.Admin().MergeTopic(ctx, topic) })
		g.awaitProgress()
		c.restart(m)
	}
	g.awaitProgress()
	g.end(cl)
}

// A partitioned member must not receive records that other members have consumed since, even though its node
// stores them. The member can dial only that node; otherwise its client would fail over and it would stay in
// the group.
func TestPartitionedMemberGetsNoCommittedRecords(t *testing.T) {
	c := threeNodes(t)
	c.create(sharedTopic, c.nodes[0])
	const records = 20
	for i := range records {
		if _, err := c.dial(c.nodes[0]).Produce(t.Context(), sharedTopic, record.Record{Value: fmt.Append(nil, i)}); err != nil {
			t.Fatal(err)
		}
	}
	join := func(m *machine) *client.Member {
		t.Helper()
		only := func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, m.listen)
		}
		cl, err := client.Dial(t.Context(), m.listen, client.WithDialer(only))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cl.Close() })
		in, err := cl.Group(sharedTopic, "g").Join(t.Context(), client.MemberSessionTimeout(time.Second), client.PollMaxWait(10*time.Millisecond))
		if err != nil {
			t.Fatal(err)
		}
		return in
	}
	given := map[string]bool{}
	poll := func(ctx context.Context, m *client.Member, n int) error {
		t.Helper()
		recs, err := m.PollMax(ctx, n)
		for i := range recs {
			if given[string(recs[i].Value)] {
				t.Errorf("record %s was delivered twice", recs[i].Value)
			}
			given[string(recs[i].Value)] = true
		}
		return errors.Join(err, m.Commit(ctx))
	}
	read := func(m *client.Member, n, want int) {
		t.Helper()
		eventually(t, "records", func() bool {
			if err := poll(t.Context(), m, n); err != nil {
				t.Fatal(err)
			}
			return len(given) == want
		})
	}
	lost := join(c.nodes[2])
	read(lost, 1, 1)
	for _, m := range c.nodes[:2] {
		c.cut(c.nodes[2], m)
		c.cut(m, c.nodes[2])
	}
	read(join(c.nodes[0]), records, records)
	soon, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	_ = poll(soon, lost, 1) // may fail because the coordinator is unreachable
	c.heal()
	read(lost, 1, records)
}

// Members continually join and leave while ranges are split and merged.
func TestGroupsAmongChanges(t *testing.T) {
	c := threeNodes(t)
	g := c.startGroup(c.nodes[0])
	cl := c.dial()
	draw := rand.New(rand.NewPCG(0, 1))
	var more []*groupMember
	for i := range 24 {
		switch draw.IntN(6) {
		case 0, 1:
			more = append(more, g.join(c.nodes[i%3]))
		case 2:
			c.reshape(cl.Admin().SplitTopic)
		case 3:
			c.reshape(func(ctx context.Context, topic string, _ []byte) error { return cl.Admin().MergeTopic(ctx, topic) })
		default:
			if len(more) == 0 {
				continue
			}
			if h := more[0]; draw.IntN(3) > 0 {
				g.leaveGracefully(h)
			} else {
				g.vanishes(h)
			}
			more = more[1:]
		}
		g.awaitProgress()
	}
	g.end(cl)
}
