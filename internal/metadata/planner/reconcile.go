// Package planner makes placement and maintenance decisions: which stores hold a segment, which nodes vote in
// the control plane, what to split, and what retention deletes. Its functions are pure and depend only on the
// current state, so repeated, late or concurrent calls are harmless. A caller applies one decision and then
// calls again.
package planner

import (
	"cmp"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Replicas returns the number of replica slots of a new segment, given the topic's replicas setting (0 for
// auto) and the number of nodes that are not lost.
func Replicas(setting uint8, nodes int) int {
	if setting > 0 {
		return int(setting)
	}
	return max(1, min(catalog.AutoReplicas, nodes))
}

// Layout holds the placement constraints for a segment.
type Layout struct {
	// Slots is the number of replicas that the segment should have.
	Slots int
	// Spread is the node attribute that defines zones. Zones is the number of zones that the replicas must
	// span; 0 means best effort.
	Spread string
	Zones  int
}

// LayoutOf returns the replica count and zone constraints for a topic's segments, given its settings and the
// number of nodes that are not lost.
func LayoutOf(s catalog.Settings, nodes int) Layout {
	l := Layout{Slots: Replicas(s.Replicas, nodes), Spread: s.Spread}
	if !s.SpreadSoft {
		l.Zones = int(s.SpreadMin)
	}
	return l
}

// Place chooses the replica slots of a new segment. The first slot is the writer's store. The others are chosen
// by rendezvous hashing on key, so that adding or removing a node moves only that node's share. Nodes in the
// least used zones are preferred, and lost or draining nodes are excluded. If too few nodes are live, nodes
// that are down fill the remaining slots, and any slots still left stay vacant.
//
// The last slots are reserved for zones that the layout still requires. If all nodes of such a zone are down,
// one of them gets the slot anyway, and if the zone does not exist, the slot stays vacant. This keeps a write
// quorum from forming in fewer zones than intended. A reserved slot goes to an already used zone only if no
// majority would be possible otherwise.
//
// A draining node is used after all if the segment would not have a live majority without it. Such a segment could
// neither be written nor sealed, so the range would stay unavailable even if the drain were canceled.
//
// A majority of the slots is always filled, because adding nodes does not fill the slots of an existing segment. If an
// operator has removed so many nodes that this is impossible, the segment gets fewer slots than the layout asks for:
// the most that the remaining nodes are a majority of (R13).
func Place(nodes []*catalog.Node, live func(ident.StoreID) bool, l Layout, key uint64, first ident.StoreID) []ident.StoreID {
	given := []ident.StoreID{first}
	slots := fill(nodes, live, l, key, given)
	if hasMajority(slots, live) {
		return slots
	}
	if other := fill(undrain(nodes, live), live, l, key, given); hasMajority(other, live) {
		return other
	}
	if hasMajority(slots, anyStore) {
		return slots
	}
	slots = fill(undrain(nodes, anyStore), live, l, key, given)
	return slots[:min(len(slots), 2*countSlots(slots, anyStore)-1)]
}

// undrain returns a copy of nodes in which the nodes with matching stores are not draining.
func undrain(nodes []*catalog.Node, match func(ident.StoreID) bool) []*catalog.Node {
	undrained := slices.Clone(nodes)
	for i, n := range nodes {
		if n.Draining && match(n.Store) {
			staying := *n
			staying.Draining, undrained[i] = false, &staying
		}
	}
	return undrained
}

func anyStore(ident.StoreID) bool { return true }

// hasMajority reports whether more than half of the slots hold a matching store.
func hasMajority(slots []ident.StoreID, match func(ident.StoreID) bool) bool {
	return countSlots(slots, match) > len(slots)/2
}

func countSlots(slots []ident.StoreID, match func(ident.StoreID) bool) (n int) {
	for _, s := range slots {
		if !s.IsZero() && match(s) {
			n++
		}
	}
	return n
}

// inService reports whether a node is neither lost nor draining.
func inService(n *catalog.Node) bool { return !n.Lost && !n.Draining }

// Remaining returns the number of nodes that are neither lost nor draining.
func Remaining(nodes []*catalog.Node) (n int) {
	for _, node := range nodes {
		if inService(node) {
			n++
		}
	}
	return n
}

// UnderReplicated reports whether an open segment's replica set includes a draining node, or has fewer surviving stores than
// the topic currently requires or than it has slots.
func UnderReplicated(nodes []*catalog.Node, s catalog.Settings, have []ident.StoreID) bool {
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
	return left < max(len(have), Replicas(s.Replicas, max(Remaining(nodes), 1)))
}

// fill adds stores to a partial replica list until it has the required length, following the zone rules
// described at Place.
func fill(nodes []*catalog.Node, live func(ident.StoreID) bool, l Layout, key uint64, given []ident.StoreID) []ident.StoreID {
	n := max(len(given), l.Slots)
	slots := append(make([]ident.StoreID, 0, n), given...)
	inZone := map[string]int{}
	left := make([]candidate, 0, len(nodes))
	for _, node := range nodes {
		switch {
		case slices.Contains(given, node.Store):
			inZone[node.Attrs[l.Spread]]++
		case inService(node):
			left = append(left, candidate{
				store: node.Store, zone: node.Attrs[l.Spread], dead: !live(node.Store), score: xxh3.HashSeed(node.Store[:], key),
			})
		}
	}
	for len(slots) < n && len(left) > 0 {
		best := pick(left, inZone, l.Zones-knownZones(inZone) >= n-len(slots))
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
	return slots[:n] // unfilled slots stay zero, which means vacant
}

// pick returns the index of the best node for the segment's next replica, or -1 if there is none. If newZone is
// set, it considers only nodes in known zones that hold no replica yet.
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

// knownZones returns the number of zones among the replicas chosen so far, ignoring nodes without a zone.
func knownZones(inZone map[string]int) int {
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
	// chosen is the number of the segment's replicas already placed in the node's zone.
	chosen int
}

// compare orders the candidate nodes for a replica, best first: live before dead, then by fewest replicas in
// the node's zone, then by highest rendezvous hash.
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
