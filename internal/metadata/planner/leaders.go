package planner

import (
	"cmp"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// LeaderCount is the number of active ranges that the catalog assigns to one store, whether they are idle or not.
type LeaderCount struct {
	Led int
	// Fixed is how many of them have a single replica. Their leader never moves, because it has the only copy of the data.
	Fixed int
}

// Census holds the LeaderCount of each store that leads a range. It leaves out internal topics: the coordinator spreads
// those by itself.
type Census map[ident.StoreID]LeaderCount

// Add counts the active ranges of a topic.
func (c Census) Add(t *catalog.Topic) { c.addTopic(t, 1) }

// Remove reverses Add.
func (c Census) Remove(t *catalog.Topic) { c.addTopic(t, -1) }

func (c Census) addTopic(t *catalog.Topic, n int) {
	if t.Name.IsInternal() {
		return
	}
	for _, r := range t.Ranges {
		switch {
		case r.Sealed():
		case isFixed(r):
			c.Adjust(r.Owner.Store, LeaderCount{Led: n, Fixed: n})
		default:
			c.Adjust(r.Owner.Store, LeaderCount{Led: n})
		}
	}
}

// Adjust adds delta, which may be negative, to the count of a store.
func (c Census) Adjust(s ident.StoreID, delta LeaderCount) {
	if sum := (LeaderCount{c[s].Led + delta.Led, c[s].Fixed + delta.Fixed}); sum == (LeaderCount{}) {
		delete(c, s)
	} else {
		c[s] = sum
	}
}

func isFixed(r *catalog.Range) bool { return len(r.Open.Replicas) == 1 }

// FirstLeaders returns the leaders for the n ranges of a new topic. It gives each usable node the same number of them, as far as
// possible, and begins with the nodes that lead the fewest ranges. It counts instead of hashing, because a hash puts more than
// 45% of 60 topics on one of three nodes in about one case out of fifteen.
//
// Among equals, the creator comes first: its clients then need no forwarding, and nodes that create topics at the same time
// choose different leaders. Rendezvous hashing on key orders the others. If no node is usable, the creator leads all ranges.
func FirstLeaders(nodes []*catalog.Node, usable func(ident.StoreID) bool, c Census, creator catalog.Owner, key uint64, n int) []catalog.Owner {
	var order []catalog.Owner
	for _, node := range nodes {
		switch {
		case !inService(node) || !usable(node.Store):
		case node.Store == creator.Store:
			order = append(order, creator) // the catalog may still have its previous process
		default:
			order = append(order, ownerOf(node))
		}
	}
	if len(order) == 0 {
		order = append(order, creator)
	}
	rank := func(o catalog.Owner) uint64 {
		if o == creator {
			return 0
		}
		return xxh3.HashSeed(o.Store[:], key) | 1
	}
	slices.SortFunc(order, func(a, b catalog.Owner) int {
		return cmp.Or(cmp.Compare(c[a.Store].Led, c[b.Store].Led), cmp.Compare(rank(a), rank(b)))
	})
	leaders := make([]catalog.Owner, n)
	for i := range leaders {
		leaders[i] = order[i%len(order)]
	}
	return leaders
}

func ownerOf(n *catalog.Node) catalog.Owner { return catalog.Owner{Store: n.Store, Process: n.Process} }
