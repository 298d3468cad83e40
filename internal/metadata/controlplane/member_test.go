package controlplane_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/status"
)

// forward implements Config.Forward. It fails if either node is partitioned or stops.
func (l *life) forward(ctx context.Context, leader ident.StoreID, v catalog.Vnode, token multiraft.Token, command []byte) error {
	to, target := l.c.reach(l, leader)
	if target == nil {
		return status.New(status.Unavailable, "no connection")
	}
	if f := l.c.onForward; f != nil {
		f(to)
	}
	err := to.Vnode(v).Forwarded(ctx, token, command)
	if _, now := l.c.reach(l, leader); now != target {
		return status.New(status.Unknown, "the connection broke")
	}
	return err
}

// reach returns the process running on another node, or nil if that is unreachable.
func (c *cluster) reach(from *life, to ident.StoreID) (*controlplane.Control, *life) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range c.nodes {
		if n.id == to && n.life != nil && !from.over && !c.blocks[from.id] && !c.blocks[to] {
			return n.catalog, n.life
		}
	}
	return nil, nil
}

// others returns all nodes except n.
func (c *cluster) others(n *clusterNode) []*clusterNode {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(o *clusterNode) bool { return o == n })
}

func (n *clusterNode) create(ctx context.Context, topic string) error {
	_, err := n.catalog.Propose(ctx, createOn(n.id, topic))
	return err
}

// has reports whether a topic is in the node's catalog.
func (n *clusterNode) has(topic string) (there bool) {
	n.catalog.View(func(s *catalog.Catalog) {
		_, there = s.Lookup(catalog.Name{Tenant: "default", Namespace: "default", Topic: topic})
	})
	return there
}

func TestRestartBeginsWithSyncedCatalogAfterMembershipChange(t *testing.T) {
	inCluster(t, true, func(t *testing.T, c *cluster) {
		learner := c.newNode(t)
		c.must(t, learner.start(nil))
		n := c.leader(1)
		c.must(t, n.driver.ChangeMembers(1, multiraft.Change{Learners: []ident.StoreID{learner.id}}))
		c.must(t, n.create(t.Context(), "t"))
		c.must(t, n.catalog.SyncApplied(t.Context()))
		for range 20 {
			n.leave()
			if c.must(t, n.start(nil)); !n.has("t") {
				t.Fatal("the catalog was opened without a synced topic")
			}
		}
	})
}

// A command is forwarded to the leader, and Propose returns once the local catalog has applied it.
func TestEveryMemberAcceptsCommands(t *testing.T) {
	inCluster(t, true, func(t *testing.T, c *cluster) {
		var wg sync.WaitGroup
		for i, n := range c.nodes {
			for j := range 50 {
				wg.Go(func() {
					name := fmt.Sprintf("t%d-%d", i, j)
					if err := n.create(t.Context(), name); err != nil || !n.has(name) {
						t.Errorf("create %s: %v, exists: %v", name, err, n.has(name))
					}
					if err := n.create(t.Context(), name); status.CodeOf(err) != status.TopicExists {
						t.Errorf("%s a second time: %v", name, err)
					}
				})
			}
		}
		wg.Wait()
		c.must(t, c.settle())
		for _, n := range c.nodes {
			topics := map[ident.TopicID]bool{}
			for _, change := range n.life.changes {
				topics[change.Topic] = true
			}
			if len(n.life.changes) != 150 || len(topics) != 150 {
				t.Errorf("member saw %d changes of %d topics, want 150 of each", len(n.life.changes), len(topics))
			}
		}
	})
}

// After a barrier, a lagging member sees everything that another member acknowledged. Concurrent barriers share
// one ReadIndex request.
func TestBarrierWaitsForAcknowledgedCommands(t *testing.T) {
	inCluster(t, true, func(t *testing.T, c *cluster) {
		leader := c.leader(controlplane.Root)
		late := c.others(leader)[0]
		c.must(t, late.catalog.Barrier(t.Context()))
		before := late.driver.Looks()
		c.hold(late)
		c.must(t, leader.create(t.Context(), "t"))
		if late.has("t") {
			t.Fatal("partitioned member already has the topic")
		}
		var wg sync.WaitGroup
		for i := range 100 {
			wg.Go(func() {
				if err := late.catalog.Barrier(t.Context()); err != nil || !late.has("t") {
					t.Errorf("barrier %d: %v, topic exists: %v", i, err, late.has("t"))
				}
			})
		}
		synctest.Wait()
		c.release(late)
		wg.Wait()
		if n := late.driver.Looks() - before; n > 2 {
			t.Errorf("100 barriers made %d read-index requests, want at most 2", n)
		}
	})
}

// A leader or follower that cannot reach a majority times out with an error.
func TestPartitionedMemberIsUnavailable(t *testing.T) {
	inCluster(t, true, func(t *testing.T, c *cluster) {
		leader := c.leader(controlplane.Root)
		for _, n := range []*clusterNode{leader, c.others(leader)[0]} {
			c.mu.Lock()
			clear(c.blocks)
			c.blocks[n.id] = true
			c.mu.Unlock()
			begin := time.Now()
			if err := n.catalog.Barrier(t.Context()); status.CodeOf(err) != status.Unavailable {
				t.Errorf("Barrier = %v, want unavailable", err)
			}
			if err := n.create(t.Context(), "never"); status.CodeOf(err) != status.Unavailable {
				t.Errorf("create = %v, want unavailable", err)
			}
			if took := time.Since(begin); took != 20*time.Second {
				t.Errorf("took %v, want 20s", took)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if err := n.catalog.Barrier(ctx); status.CodeOf(err) != status.Unavailable {
				t.Errorf("Barrier with a 1s timeout = %v, want unavailable", err)
			}
			cancel()
			if next := c.leader(controlplane.Root); next == nil || next == n {
				t.Fatal("remaining members did not elect a leader")
			}
		}
		c.must(t, c.settle())
	})
}

// The leader crashes while handling forwarded commands, either before proposing them or after they reached the
// next leader's log. In both cases each command is applied once and its proposer gets the result.
func TestForwardedCommandsSurviveLeaderCrash(t *testing.T) {
	for _, proposed := range []bool{false, true} {
		t.Run(fmt.Sprint("proposed ", proposed), func(t *testing.T) {
			inCluster(t, true, func(t *testing.T, c *cluster) {
				leader := c.leader(controlplane.Root)
				var forwards atomic.Int32
				c.onForward = func(*controlplane.Control) {
					switch n := forwards.Add(1); {
					case n > 1:
					case !proposed:
						leader.crash()
					default:
						// Hold the responses to the leader, so that it never learns of the commit.
						c.hold(leader)
						c.tasks.Go(func() {
							<-time.After(10 * time.Millisecond)
							leader.crash()
							c.release(leader)
						})
					}
				}
				var wg sync.WaitGroup
				for i, n := range c.others(leader) {
					wg.Go(func() {
						name := fmt.Sprint("t", i)
						if err := n.create(t.Context(), name); err != nil || !n.has(name) {
							t.Errorf("%s: %v", name, err)
						}
					})
				}
				wg.Wait()
				if n := forwards.Load(); n < 2 {
					t.Errorf("got %d forwards, want at least one retry", n)
				}
				others := c.others(leader)
				c.must(t, c.settle())
				for _, n := range others {
					if len(n.life.changes) != 2 {
						t.Errorf("2 commands were applied %d times", len(n.life.changes))
					}
				}
			})
		})
	}
}

// A single store adds two empty ones, first as learners and then as voters. Their state survives a crash.
func TestOneStoreBecomesThree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newStores(t, 1, newTally(), 1, true)
		c.calm = true
		defer c.end()
		first, others := c.nodes[0], c.nodes[1:]
		c.must(t, first.start([]ident.StoreID{first.id}))
		c.must(t, first.create(t.Context(), "before"))
		c.must(t, first.catalog.Barrier(t.Context()))
		if n := first.driver.Looks(); n != 0 {
			t.Errorf("single-node store made %d read-index requests, want 0", n)
		}
		waiting := make(chan error, len(others))
		for _, n := range others {
			c.must(t, n.start(nil))
			if _, ok := n.catalog.Root().Leader(); ok || len(n.catalog.Root().Membership().Members) != 0 {
				t.Error("store that has not joined knows a leader or members")
			}
			go func() { waiting <- n.create(t.Context(), "by-"+n.id.String()[:8]) }()
			c.must(t, first.catalog.Root().ChangeMembers(t.Context(), multiraft.Change{Learners: []ident.StoreID{n.id}}))
			if err := <-waiting; err != nil || !n.has("before") {
				t.Errorf("command submitted before joining: %v, existing topic visible: %v", err, n.has("before"))
			}
		}
		c.must(t, first.catalog.Root().ChangeMembers(t.Context(), multiraft.Change{Voters: []ident.StoreID{others[0].id, others[1].id}}))
		c.must(t, first.create(t.Context(), "after"))
		c.must(t, c.settle())
		for _, n := range c.nodes {
			if m := n.catalog.Root().Membership(); len(m.State.Voters) != 3 || m.Joint() {
				t.Errorf("got %d voters, want 3 and no joint configuration", len(m.State.Voters))
			}
		}
		first.crash()
		others[0].crash()
		c.must(t, others[0].start(nil))
		c.must(t, others[0].create(t.Context(), "without-the-first"))
		c.must(t, c.settle())
	})
}

// A leader that shuts down gracefully transfers leadership at once, and no command in flight is lost or
// ambiguous.
func TestClosingLeaderTransfersLeadership(t *testing.T) {
	inCluster(t, true, func(t *testing.T, c *cluster) {
		for round := range 3 {
			old := c.leader(controlplane.Root)
			var wg sync.WaitGroup
			for i := range 20 {
				n := c.others(old)[i%2]
				wg.Go(func() { c.must(t, n.create(t.Context(), fmt.Sprint("t", round, "-", i))) })
			}
			begin := time.Now()
			old.leave()
			wg.Wait()
			next := c.others(old)[0]
			c.must(t, next.create(t.Context(), fmt.Sprint("next", round)))
			if took := time.Since(begin); took > 200*time.Millisecond {
				t.Errorf("no command was accepted for %v, want at most 200ms", took)
			}
			c.must(t, c.settle())
		}
	})
}

// A new or returning learner catches up under load: from the log after a short absence, and with a single
// snapshot after a long one.
func TestLearnerCatchesUpUnderLoad(t *testing.T) {
	inCluster(t, false, func(t *testing.T, c *cluster) {
		c.keep = 1000
		for _, n := range c.nodes {
			n.leave()
			c.must(t, n.start(nil))
		}
		learner := c.newNode(t)
		c.must(t, learner.start(nil))
		leader := c.leader(1)
		load := func(kilobytes int) {
			for range 2 * kilobytes {
				c.next++
				line := fmt.Sprint(c.next, strings.Repeat("x", 500))
				if _, err := leader.driver.Propose(1, tokenOf(c.next), []byte(line)); err != nil {
					t.Fatal(err)
				}
				c.groups[1].sure = append(c.groups[1].sure, line)
			}
		}
		load(100)
		c.must(t, leader.driver.ChangeMembers(1, multiraft.Change{Learners: []ident.StoreID{learner.id}}))
		load(20)
		c.must(t, c.settle())
		if got := learner.machines[1].restored; got != 1 {
			t.Errorf("a new learner was sent %d snapshots", got)
		}
		for _, away := range []struct{ kilobytes, snapshots int }{{5, 1}, {100, 2}} {
			learner.leave()
			load(away.kilobytes)
			c.must(t, learner.start(nil))
			load(20)
			c.must(t, c.settle())
			if got := learner.machines[1].restored; got != away.snapshots { // the first restore is from its own log
				t.Errorf("learner %d KB behind restored %d snapshots", away.kilobytes, got)
			}
		}
	})
}
