package catalog

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

// Node is a cluster member: a store and the process currently registered for it. Like Topic, it is immutable.
type Node struct {
	Store   ident.StoreID
	Process ident.Incarnation
	// Name is the human-readable name, unique among nodes that are not lost.
	Name string
	// Peer, Listen and HTTP are the HOST:PORT addresses for other nodes, native clients and HTTP clients. An
	// empty address means that there is no such listener.
	Peer, Listen, HTTP string
	// Attrs holds the node's labels, such as its zone.
	Attrs map[string]string
	// Joined is when its first process was registered.
	Joined ident.Timestamp
	// Lost is set once the node has been permanently removed or replaced.
	Lost bool
	// Draining is set while the node is giving up its leaderships and replicas.
	Draining bool
	// Written is the last recorded number of group commits in the store's journal; see NoteWritten.
	Written uint64
}

// LostError returns the error with which a lost node is rejected.
func (n *Node) LostError() error {
	return status.New(status.NodeLost, "node %s (store %v) was removed or replaced", n.Name, n.Store)
}

// SameRegistration reports whether n and m describe the same process in the same state. It ignores Written, which
// changes every minute on a busy node. The other fields change only together with Process.
func (n *Node) SameRegistration(m *Node) bool {
	return n.Store == m.Store && n.Process == m.Process && n.Lost == m.Lost && n.Draining == m.Draining
}

// Cluster returns the cluster ID, or zero before the cluster is bootstrapped.
func (s *State) Cluster() ident.Incarnation { return s.cluster }

// Nodes returns all nodes, including lost ones, sorted by store ID.
func (s *State) Nodes() []*Node { return slices.Clone(s.nodes) }

// Node returns the node with the given store, even if it is lost.
func (s *State) Node(store ident.StoreID) (*Node, bool) {
	i, ok := s.searchNode(store)
	if !ok {
		return nil, false
	}
	return s.nodes[i], true
}

// Rebalancing returns the segment ID below which sealed segments are being rebalanced, or 0 if no rebalance is
// in progress.
func (s *State) Rebalancing() ident.SegmentID { return s.rebalance }

// Zones returns the number of distinct values of an attribute among the nodes that pass the filter function, up
// to MaxSlots. It ignores lost nodes, and nodes without the attribute, whose zone is unknown.
func Zones(nodes []*Node, attribute string, counts func(*Node) bool) int {
	var seen [MaxSlots]string // no topic can require more zones
	zones := seen[:0]
	for _, n := range nodes {
		value := n.Attrs[attribute]
		if value != "" && !n.Lost && len(zones) < MaxSlots && !slices.Contains(zones, value) && counts(n) {
			zones = append(zones, value)
		}
	}
	return len(zones)
}

func (s *State) searchNode(store ident.StoreID) (int, bool) {
	return slices.BinarySearchFunc(s.nodes, store, func(n *Node, id ident.StoreID) int {
		return slices.Compare(n.Store[:], id[:])
	})
}

// named returns the node with the given name, ignoring lost nodes.
func (s *State) named(name string) (*Node, bool) {
	i := slices.IndexFunc(s.nodes, func(n *Node) bool { return !n.Lost && n.Name == name })
	if i < 0 {
		return nil, false
	}
	return s.nodes[i], true
}

// putNode inserts or replaces n. It copies the slice, because a snapshot in progress may still be reading the
// old one.
func (s *State) putNode(n *Node) {
	i, found := s.searchNode(n.Store)
	next := slices.Clone(s.nodes)
	if found {
		next[i] = n
	} else {
		next = slices.Insert(next, i, n)
	}
	s.nodes = next
}

// check validates the node's name, addresses and attributes.
func (n *Node) check() error {
	if err := (namePart{"node", n.Name}).check(); err != nil {
		return err
	}
	for _, a := range [...]struct{ what, text string }{{"peer", n.Peer}, {"native", n.Listen}, {"HTTP", n.HTTP}} {
		if a.text != "" && !isAddress(a.text) {
			return status.New(status.InvalidArgument, "the %s address %s of node %s is not HOST:PORT", a.what, quote(a.text), n.Name)
		}
	}
	if len(n.Attrs) > MaxAttributes {
		return status.New(status.InvalidArgument, "node %s has %d attributes, maximum is %d", n.Name, len(n.Attrs), MaxAttributes)
	}
	for _, key := range slices.Sorted(maps.Keys(n.Attrs)) {
		if err := (namePart{"attribute", key}).check(); err != nil {
			return err
		}
		if value := n.Attrs[key]; !isWord(value) {
			return status.New(status.InvalidArgument, "attribute %s of node %s is %s, must be 1 to %d printable characters without spaces",
				key, n.Name, quote(value), MaxNamePart)
		}
	}
	return nil
}

// isAddress reports whether text has the form HOST:PORT. A host that contains colons must be in brackets.
func isAddress(text string) bool {
	i := strings.LastIndexByte(text, ':')
	if i < 1 || !isWord(text) {
		return false
	}
	host := text[:i]
	port, err := strconv.ParseUint(text[i+1:], 10, 16)
	bracketed := strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]")
	return err == nil && port > 0 && (bracketed || !strings.ContainsAny(host, ":[]"))
}

func isWord(text string) bool {
	strange := func(r rune) bool { return r <= ' ' || r > '~' }
	return text != "" && len(text) <= MaxNamePart && !strings.ContainsFunc(text, strange)
}
