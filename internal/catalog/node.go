package catalog

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/status"
)

// Node is a store and the process that has it. It is immutable as Topic is.
type Node struct {
	Store   ident.StoreID
	Process ident.Incarnation
	// Name is what people call it, unique among the nodes that are not lost.
	Name string
	// Peer, Listen and HTTP are where other nodes and clients reach it, as
	// HOST:PORT; empty is nowhere.
	Peer, Listen, HTTP string
	// Attrs say where it stands, such as its zone.
	Attrs map[string]string
	// Joined is when its first process was registered.
	Joined ident.Timestamp
	// Lost: another node has taken its place, for ever.
	Lost bool
	// Draining: it is to give away what it leads and holds.
	Draining bool
	// Written is how many rounds the journal of its store had when that was noted last.
	Written uint64
}

// LostError is why the node is refused if it is lost.
func (n *Node) LostError() error {
	return status.New(status.NodeLost, "node %s, store %v, was removed, or replaced by another one", n.Name, n.Store)
}

// Cluster is the identity of the cluster, zero before it is founded.
func (s *State) Cluster() ident.Incarnation { return s.cluster }

// Nodes lists the nodes in the order of their stores, lost ones included.
func (s *State) Nodes() []*Node { return slices.Clone(s.nodes) }

// Node finds the node that has a store, or had it when it was lost.
func (s *State) Node(store ident.StoreID) (*Node, bool) {
	i, ok := s.searchNode(store)
	if !ok {
		return nil, false
	}
	return s.nodes[i], true
}

// Rebalancing is the segment below which sealed ones are to be where new ones would be; 0 is none.
func (s *State) Rebalancing() ident.SegmentID { return s.rebalance }

// Zones counts the values that an attribute has among those nodes which count. A lost node
// does not, nor one without the attribute: nobody knows where that stands.
func Zones(nodes []*Node, attribute string, counts func(*Node) bool) int {
	var seen [MaxSlots]string // more are never asked for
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

// named finds the node that has a name now.
func (s *State) named(name string) (*Node, bool) {
	i := slices.IndexFunc(s.nodes, func(n *Node) bool { return !n.Lost && n.Name == name })
	if i < 0 {
		return nil, false
	}
	return s.nodes[i], true
}

// putNode puts n in its place. The array of the nodes is never changed, so that
// snapshots that are still walked keep theirs.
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

// check says whether a node may be called and reached like this.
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
		return status.New(status.InvalidArgument, "node %s has %d attributes, at most %d", n.Name, len(n.Attrs), MaxAttributes)
	}
	for _, key := range slices.Sorted(maps.Keys(n.Attrs)) {
		if err := (namePart{"attribute", key}).check(); err != nil {
			return err
		}
		if value := n.Attrs[key]; !isWord(value) {
			return status.New(status.InvalidArgument, "attribute %s of node %s is %s, allowed are 1 to %d printable characters without spaces",
				key, n.Name, quote(value), MaxNamePart)
		}
	}
	return nil
}

// isAddress says whether text is a host, one with colons in brackets, and a port.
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
