package roster

import (
	"cmp"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Node is a node as clients see it.
type Node struct {
	Store ident.StoreID
	// Listen and HTTP are the advertised addresses. Either may be empty.
	Listen, HTTP string
}

// Span is a part of the keyspace that one node serves. It ends where the next span begins.
type Span struct {
	First ident.Position
	Node  Node
}

// Self returns this node's store, or zero on a single-node broker.
func (ro *Roster) Self() ident.StoreID {
	if ro.cfg.Cluster == nil {
		return ident.StoreID{}
	}
	return ro.cfg.Self
}

// Node returns the addresses of the node with the given store, or of this node if the store is zero.
func (ro *Roster) Node(store ident.StoreID) Node {
	n := Node{Store: cmp.Or(store, ro.cfg.Self)}
	ro.cfg.Control.ViewRoot(func(s *catalog.State) {
		if found, ok := s.Node(n.Store); ok && !found.Lost {
			n.Listen, n.HTTP = found.Listen, found.HTTP
		}
	})
	return n
}

// Topic returns a topic from the local catalog, or nil. Unlike a lookup for a request, it never waits for the catalog to sync.
func (ro *Roster) Topic(name string) (t *catalog.Topic) {
	if parsed, err := catalog.ParseName(name); err == nil {
		ro.cfg.Control.View(func(c *catalog.Catalog) { t, _ = c.Lookup(parsed) })
	}
	return t
}

// Leaders returns the nodes to which this broker sends the writes of a topic, in keyspace order. Adjacent ranges with the
// same leader form one span.
func (ro *Roster) Leaders(t *catalog.Topic) (spans []Span) {
	for _, r := range activeRanges(t) {
		store := cmp.Or(ro.cfg.Members.LeaderOf(r), ro.cfg.Self)
		if n := len(spans); n == 0 || spans[n-1].Node.Store != store {
			spans = append(spans, Span{r.KeyRange.First, ro.Node(store)})
		}
	}
	return spans
}

// Replica returns a node that can read the newest records of a topic from its own disk. That is this node if it stores any of
// them: a fetch covers all ranges, so moving it would save little, and would gather all readers at one node.
func (ro *Roster) Replica(t *catalog.Topic) Node {
	var others []ident.StoreID
	for _, r := range activeRanges(t) {
		if r.Open == nil {
			continue
		}
		for _, store := range r.Open.Replicas {
			if store == ro.cfg.Self {
				return ro.Node(store)
			}
			if !store.IsZero() && ro.cfg.Members.MayLead(r, store) {
				others = append(others, store)
			}
		}
	}
	if near := slices.DeleteFunc(slices.Clone(others), func(s ident.StoreID) bool { return ro.differs(s, t.Settings.Spread) }); len(near) > 0 {
		others = near
	}
	if len(others) == 0 {
		return ro.Node(ro.cfg.Self)
	}
	return ro.Node(others[int(ro.cfg.Self[0])%len(others)]) // different nodes send their readers to different replicas
}

// differs reports whether a node has another value for an attribute, such as its zone, than this node.
func (ro *Roster) differs(store ident.StoreID, attribute string) (other bool) {
	ro.cfg.Control.ViewRoot(func(s *catalog.State) {
		self, ok := s.Node(ro.cfg.Self)
		n, found := s.Node(store)
		other = ok && found && self.Attrs[attribute] != n.Attrs[attribute]
	})
	return other
}

// activeRanges returns the ranges of a topic that accept writes, in keyspace order.
func activeRanges(t *catalog.Topic) []*catalog.Range {
	active := slices.DeleteFunc(slices.Clone(t.Ranges), (*catalog.Range).Sealed)
	slices.SortFunc(active, func(a, b *catalog.Range) int { return cmp.Compare(a.KeyRange.First, b.KeyRange.First) })
	return active
}
