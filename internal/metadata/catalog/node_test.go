package catalog

import (
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

func TestClusterIDIsSetOnce(t *testing.T) {
	s := New()
	equal(t, s.Cluster(), ident.Incarnation{})
	malformed(t, s, FoundCluster{})
	apply(t, s, FoundCluster{ID: identity(1)})
	repeat(t, s, FoundCluster{ID: identity(1)})
	conflict(t, s, FoundCluster{ID: identity(2)})
	equal(t, s.Cluster(), identity(1))
}

func TestPutNodeRegistersProcessOnce(t *testing.T) {
	s := New()
	first := PutNode{Node: Node{Store: store1, Process: identity(1), Name: "n1", Peer: "n1:4601", Joined: 5}}
	apply(t, s, first)
	repeat(t, s, first)
	next := first
	next.Node.Process, next.Node.Peer, next.Node.Joined = identity(2), "n1:4701", 9
	conflict(t, s, next)
	next.Before = identity(1)
	apply(t, s, next)
	conflict(t, s, first)

	want := next.Node
	want.Joined = 5
	equal(t, s.Nodes(), []*Node{&want})
	if _, ok := s.Node(store2); ok {
		t.Error("unregistered store has a node")
	}
}

// RemoveNode requires the node's current process, and is idempotent and permanent.
func TestNodeRemovalIsPermanent(t *testing.T) {
	s := New()
	malformed(t, s, RemoveNode{Store: store1, Process: identity(1)})
	apply(t, s, PutNode{Node: Node{Store: store1, Process: identity(1), Name: "n1"}})
	conflict(t, s, RemoveNode{Store: store1, Process: identity(2)})
	apply(t, s, RemoveNode{Store: store1, Process: identity(1)})
	repeat(t, s, RemoveNode{Store: store1, Process: identity(1)})
	refuseWith(t, s, status.NodeLost, PutNode{Node: Node{Store: store1, Process: identity(3), Name: "n1"}, Before: identity(1)})
	apply(t, s, PutNode{Node: Node{Store: store2, Process: identity(4), Name: "n1"}})
}

func TestNodeNameIsUniqueUntilReplaced(t *testing.T) {
	s := New()
	apply(t, s, PutNode{Node: Node{Store: store2, Process: identity(1), Name: "n1"}})
	topic := createOrders(identity(9))
	topic.Replicas = []ident.StoreID{store1, store2}
	apply(t, s, topic)
	apply(t, s, DeleteTopic{Topic: topic.ID})
	equal(t, len(s.RetiredOn(store2)), 1)

	other := PutNode{Node: Node{Store: store1, Process: identity(2), Name: "n1"}}
	refuseWith(t, s, status.NodeExists, other)
	other.Replaces = identity(0xd3)
	refuseWith(t, s, status.NodeExists, other)
	other.Replaces = store2
	apply(t, s, other)
	lost, ok := s.Node(store2)
	if !ok || !lost.Lost {
		t.Errorf("replaced node = %+v, want it marked lost", lost)
	}

	// The lost store has no pending deletions, gets no new ones, and cannot register again.
	equal(t, len(s.RetiredOn(store2)), 0)
	topic.ID, topic.Deletions = identity(10), 1
	apply(t, s, topic)
	equal(t, apply(t, s, DeleteTopic{Topic: topic.ID}).Retired, []Retired{{Segment: 2, Topic: topic.ID, Store: store1}})
	refuseWith(t, s, status.NodeLost, PutNode{
		Node: Node{Store: store2, Process: identity(3), Name: "n2"}, Before: identity(1),
	})
}

func TestPutNodeRejectsInvalidNodes(t *testing.T) {
	s := New()
	good := Node{Store: store1, Process: identity(1), Name: "n1"}
	with := func(change func(*Node)) PutNode {
		n := good
		change(&n)
		return PutNode{Node: n}
	}
	malformed(t, s, with(func(n *Node) { n.Store = ident.StoreID{} }))
	malformed(t, s, with(func(n *Node) { n.Process = ident.Incarnation{} }))
	malformed(t, s, with(func(n *Node) { n.Lost = true }))
	malformed(t, s, PutNode{Node: good, Before: good.Process})
	refuseWith(t, s, status.InvalidName, with(func(n *Node) { n.Name = "" }))
	refuseWith(t, s, status.InvalidName, with(func(n *Node) { n.Attrs = map[string]string{"a b": "c"} }))
	refuseWith(t, s, status.InvalidArgument, with(func(n *Node) { n.Attrs = map[string]string{"zone": ""} }))
	refuseWith(t, s, status.InvalidArgument, with(func(n *Node) {
		n.Attrs = map[string]string{}
		for i := range MaxAttributes + 1 {
			n.Attrs[numbered(i).String()] = "x"
		}
	}))
	for _, addr := range []string{"host", ":4601", "host:", "host:0", "host:65536", "::1:4601", "a host:4601", "host:http", "[::1]"} {
		refuseWith(t, s, status.InvalidArgument, with(func(n *Node) { n.Peer = addr }))
		refuseWith(t, s, status.InvalidArgument, with(func(n *Node) { n.HTTP = addr }))
	}
	for i := range MaxNodes {
		mustApply(t, s, PutNode{Node: Node{Store: numbered(i), Process: numbered(i), Name: numbered(i).String()}})
	}
	refuseWith(t, s, status.LimitReached, PutNode{Node: good})
}
