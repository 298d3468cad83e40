package membership

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/storage"
)

// A removed node stays connected until it stops or times out if it was drained, and is disconnected at once
// otherwise.
func TestRemovedNodeStaysConnectedUntilStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l leavers
		silence := map[ident.StoreID]time.Duration{}
		left := func() bool { return l.expire(func(s ident.StoreID) time.Duration { return silence[s] }) }
		drained := func(s byte) *catalog.Node { return &catalog.Node{Store: ident.StoreID{s}, Draining: true} }
		removed := func(s byte) *catalog.Node { return &catalog.Node{Store: ident.StoreID{s}, Lost: true} }
		if !l.connected(drained(1)) || !l.connected(drained(2)) || !l.connected(&catalog.Node{Store: ident.StoreID{3}}) {
			t.Error("cluster member is not connected")
		}
		if !l.connected(removed(1)) || !l.connected(removed(2)) || left() {
			t.Error("removed node was disconnected while still serving clients")
		}
		if l.connected(removed(3)) || l.connected(removed(4)) {
			t.Error("a node that was not drained stays connected")
		}
		silence[ident.StoreID{1}] = deadAfter
		if !left() || l.connected(removed(1)) || !l.connected(removed(2)) {
			t.Error("want the stopped node, and only that node, to be disconnected")
		}
		time.Sleep(leaveTimeout + 1)
		if l.connected(removed(2)) || !left() {
			t.Error("node that never stops was not disconnected")
		}
	})
}

// The verdict on who is alive can be older than the removals. A group that grew to three voters would stop with those two nodes.
func TestRemovedNodesGetNoVoteWhileTheyStop(t *testing.T) {
	var l leavers
	var group multiraft.Membership
	var nodes []*catalog.Node
	group.State.Voters, group.State.Learners = []uint64{1}, []uint64{2, 3}
	for id := byte(1); id <= 3; id++ {
		store, leaves := ident.StoreID{id}, id > 1
		group.Members = append(group.Members, multiraft.Member{ID: multiraft.PeerID(id), Store: store})
		l.connected(&catalog.Node{Store: store, Draining: leaves})
		nodes = append(nodes, &catalog.Node{Store: store, Lost: leaves})
	}
	if change, due := planner.Voters(group, l.keepDraining(nodes), func(ident.StoreID) bool { return true }); due {
		t.Errorf("the change %+v is due, want none", change)
	}
}

// Every caller gets the rejection error, even while further rejections are reported concurrently.
func TestRejectionReachesAllCallers(t *testing.T) {
	c := &Cluster{rejected: make(chan error, 1), joined: make(chan struct{})}
	c.Store, c.Context = new(storage.Store), t.Context()
	c.setRejected(errForeign)
	saying := make(chan struct{})
	go func() {
		defer close(saying)
		for range 10_000 {
			c.setRejected(errForeign)
		}
	}()
	for range 1000 {
		if err := c.Joined(t.Context()); !errors.Is(err, errForeign) {
			t.Fatal(err)
		}
	}
	<-saying
}
