// Package reconcile says what to change next about where things are: which stores
// hold a new segment, and who votes in the control plane. It is pure and keeps
// nothing: each answer follows from what is there now, so that one that is asked
// again, late, or by several at once does no harm. Whoever carries an answer out
// asks again afterwards.
package reconcile

import (
	"cmp"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
)

// Replicas is how many slots a new segment has, by the topic's setting and the
// number of nodes that are not lost.
func Replicas(setting uint8, nodes int) int {
	if setting > 0 {
		return int(setting)
	}
	return max(1, min(catalog.AutoReplicas, nodes))
}

// Layout is what the slots of a segment are to be like.
type Layout struct {
	// Slots is how many there are.
	Slots int
	// Spread is the attribute of nodes whose values are zones, and Zones in how many of
	// them the slots have to be; 0 is in as many as there are.
	Spread string
	Zones  int
}

// LayoutOf is what a topic asks for with so many nodes that are not lost.
func LayoutOf(s catalog.Settings, nodes int) Layout {
	l := Layout{Slots: Replicas(s.Replicas, nodes), Spread: s.Spread}
	if !s.SpreadSoft {
		l.Zones = int(s.SpreadMin)
	}
	return l
}

// Place chooses the slots of a new segment. The writer's store comes first. The
// others are the best for the key by rendezvous hashing: each store has a score of
// its own, so that a node that comes or goes moves its share and nothing else. One that is drained gets none. One
// of a zone that has none yet goes before all of those that have. Where too few
// nodes are live, dead ones that are not lost fill up, and then vacant slots.
//
// The last slots are kept for the zones that the layout still lacks: a zone whose nodes
// are dead has one of them, and for one that is not there a slot stays vacant. So the
// majority that an append needs is not found in fewer zones than it was meant to be. Only
// where no majority would be left another node of the same zones is taken.
func Place(nodes []*catalog.Node, live func(ident.StoreID) bool, l Layout, key uint64, first ident.StoreID) []ident.StoreID {
	return fill(nodes, live, l, key, []ident.StoreID{first})
}

// stays says that a node is neither lost nor about to go.
func stays(n *catalog.Node) bool { return !n.Lost && !n.Draining }

// Remaining counts the nodes that stay.
func Remaining(nodes []*catalog.Node) (n int) {
	for _, node := range nodes {
		if stays(node) {
			n++
		}
	}
	return n
}

// Short says whether fewer of these stores stay than a segment of the topic is to have now, or one of them is
// about to go.
func Short(nodes []*catalog.Node, s catalog.Settings, have []ident.StoreID) bool {
	left := 0
	for _, n := range nodes {
		switch {
		case !slices.Contains(have, n.Store) || n.Lost:
		case n.Draining:
			return true
		default:
			left++
		}
	}
	return left < Replicas(s.Replicas, max(Remaining(nodes), 1))
}

// fill adds stores to slots until there are as many as the layout wants.
func fill(nodes []*catalog.Node, live func(ident.StoreID) bool, l Layout, key uint64, given []ident.StoreID) []ident.StoreID {
	n := max(len(given), l.Slots)
	slots := append(make([]ident.StoreID, 0, n), given...)
	inZone := map[string]int{}
	left := make([]candidate, 0, len(nodes))
	for _, node := range nodes {
		switch {
		case slices.Contains(given, node.Store):
			inZone[node.Attrs[l.Spread]]++
		case stays(node):
			left = append(left, candidate{
				store: node.Store, zone: node.Attrs[l.Spread], dead: !live(node.Store), score: xxh3.HashSeed(node.Store[:], key),
			})
		}
	}
	for len(slots) < n && len(left) > 0 {
		best := pick(left, inZone, l.Zones-known(inZone) >= n-len(slots))
		if best < 0 {
			if len(slots) > n/2 {
				break
			}
			best = pick(left, inZone, false)
		}
		slots = append(slots, left[best].store)
		inZone[left[best].zone]++
		left = slices.Delete(left, best, best+1)
	}
	return slots[:n] // what is not filled is vacant
}

// pick finds the best candidate, or the best of a zone that has no slot yet; -1 is none.
func pick(left []candidate, inZone map[string]int, newZone bool) int {
	best := -1
	for i := range left {
		if left[i].chosen = inZone[left[i].zone]; newZone && (left[i].zone == "" || left[i].chosen > 0) {
			continue
		}
		if best < 0 || left[i].compare(&left[best]) < 0 {
			best = i
		}
	}
	return best
}

// known counts the zones that have slots. Nodes whose zone is not known are in none.
func known(inZone map[string]int) int {
	if inZone[""] > 0 {
		return len(inZone) - 1
	}
	return len(inZone)
}

// candidate is a node that may hold the segment.
type candidate struct {
	store ident.StoreID
	zone  string
	dead  bool
	score uint64
	// chosen counts the slots of its zone.
	chosen int
}

// compare says which of two goes first.
func (c *candidate) compare(d *candidate) int {
	if c.dead != d.dead {
		if d.dead {
			return -1
		}
		return 1
	}
	return cmp.Or(
		cmp.Compare(c.chosen, d.chosen),
		cmp.Compare(d.score, c.score),
		slices.Compare(c.store[:], d.store[:]),
	)
}
