package membership

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
)

// PlaceLikeFunc returns the topic whose replicas the named internal topic should share, or nil if there is none. With the same
// replicas in the same order, the two also fail over to the same node.
type PlaceLikeFunc func(catalog.Name) *catalog.Topic

// Place chooses the stores that will hold the replicas of a range's next segment, starting with the leader's
// store. It returns nil if there is only one replica.
//
// Successive segments of a log are spread over the nodes. For a compacted topic, placement depends on the
// range's first key position (the from argument) instead, so that its segments stay on the nodes that already
// index those keys. Nodes with full disks are avoided if the others are enough for a majority.
func (m *Members) Place(nodes []*catalog.Node, t *catalog.Topic, id ident.RangeID, version uint64, from ident.Position, writer ident.StoreID) []ident.StoreID {
	l := planner.LayoutOf(t.Settings, max(planner.Remaining(nodes), 1))
	if l.Slots == 1 {
		return nil
	}
	if m.placeLike != nil && t.Name.IsInternal() {
		t = cmp.Or(m.placeLike(t.Name), t)
	}
	key := uint64(id)<<32 ^ version
	if t.Type.Compacts() {
		key = binary.LittleEndian.Uint64(t.ID[:]) ^ uint64(from)
	}
	if m.SomeFull() && m.nodesWithSpace(nodes) > l.Slots/2 {
		return planner.Place(nodes, func(s ident.StoreID) bool { return m.Alive(s) && !m.Full(s) }, l, key, writer)
	}
	return planner.Place(nodes, m.Alive, l, key, writer)
}

// CanTakeLeaders reports whether a store may be given a range that has no urgent need for a new leader. That requires more than
// being alive: a node counts as alive for a few seconds after it fails, and a range that moves to it in that time stalls until
// it fails over. A node that is stopping would have to pass the range on again, and one that is starting could not serve it yet.
func (m *Members) CanTakeLeaders(s ident.StoreID) bool {
	return m.Alive(s) && !m.Full(s) && !m.Silent(s) && !m.DeclinesLeaders(s)
}

// PlacementWouldImprove reports whether rolling the open segment would give a better replica set: more live
// replicas, more of the required zones, no draining node, or no surplus slot without a live replica, which only raises the quorum.
func (m *Members) PlacementWouldImprove(nodes []*catalog.Node, t *catalog.Topic, id ident.RangeID, cr *catalog.Range) bool {
	if cr.Open == nil {
		return false
	}
	copies := planner.Replicas(t.Settings.Replicas, max(planner.Remaining(nodes), 1))
	stores, zones := m.countLive(t, nodes, cr.Open.Replicas)
	if drained(nodes, cr.Open.Replicas) {
		return !drained(nodes, m.Place(nodes, t, id, cr.Version, cr.KeyRange.First, m.self))
	}
	narrow := zones < int(t.Settings.SpreadMin)
	surplus := len(cr.Open.Replicas) > max(copies, stores)
	if stores >= copies && !narrow && !surplus {
		return false
	}
	next := m.Place(nodes, t, id, cr.Version, cr.KeyRange.First, m.self)
	then, wider := m.countLive(t, nodes, next)
	return then > stores || then == stores && narrow && wider > zones ||
		then == len(next) && (then > len(cr.Open.Replicas) || surplus && then > 0)
}

// countLive returns how many stores of a replica set are alive. If the topic requires a minimum number of zones
// (spread-min), it also returns how many zones those stores span.
func (m *Members) countLive(t *catalog.Topic, nodes []*catalog.Node, slots []ident.StoreID) (stores, zones int) {
	for _, s := range slots {
		if !s.IsZero() && m.Alive(s) {
			stores++
		}
	}
	if t.Settings.SpreadMin > 0 {
		zones = catalog.Zones(nodes, t.Settings.Spread, func(n *catalog.Node) bool {
			return slices.Contains(slots, n.Store) && m.Alive(n.Store)
		})
	}
	return stores, zones
}

// drained reports whether any of the stores belongs to a draining node.
func drained(nodes []*catalog.Node, stores []ident.StoreID) bool {
	return slices.ContainsFunc(nodes, func(n *catalog.Node) bool { return n.Draining && slices.Contains(stores, n.Store) })
}
