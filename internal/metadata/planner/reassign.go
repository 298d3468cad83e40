package planner

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Reassign is Assign with the rules for a drain during which other nodes are down. Its results mean the same.
//
// A replica on a node that is down cannot be verified, so it cannot justify deleting the draining node's replica.
// Reassign copies the segment to further live nodes until they alone hold l.Slots complete replicas. The node that is
// down keeps its replica too. If too few nodes are live, the draining node keeps the segment until the others return
// or are removed.
func Reassign(
	nodes []*catalog.Node, live func(ident.StoreID) bool, l Layout, g Sealed, whole func(ident.StoreID) bool,
) (next []ident.StoreID, done bool) {
	next, done = Assign(nodes, live, l, g, whole)
	holds := func(n *catalog.Node) bool { return slices.Contains(g.Have, n.Store) }
	adds := slices.ContainsFunc(next, func(s ident.StoreID) bool { return !slices.Contains(g.Have, s) })
	switch {
	case done || adds,
		!slices.ContainsFunc(nodes, func(n *catalog.Node) bool { return n.Draining && !n.Lost && holds(n) }),
		!slices.ContainsFunc(nodes, func(n *catalog.Node) bool { return inService(n) && !live(n.Store) }):
		return next, done
	case len(next) < l.Slots:
		return g.Have, false // the segment lacks a replica only because a node is down
	case !slices.Equal(next, g.Have):
		return next, false
	}
	return drainAroundDownNodes(nodes, live, l, g, whole), false
}

// drainAroundDownNodes returns the next replica set for a segment that is on a draining node, and whose other replicas
// are not all known to be complete.
func drainAroundDownNodes(
	nodes []*catalog.Node, live func(ident.StoreID) bool, l Layout, g Sealed, whole func(ident.StoreID) bool,
) []ident.StoreID {
	var present, stay []ident.StoreID
	var able []*catalog.Node
	down, complete := 0, 0
	for _, n := range nodes {
		has := !n.Lost && slices.Contains(g.Have, n.Store)
		if has {
			present = append(present, n.Store)
		}
		if inService(n) && (has || live(n.Store)) {
			able = append(able, n)
		}
		if !has || n.Draining {
			continue
		}
		stay = append(stay, n.Store)
		if !live(n.Store) {
			down++
		} else if whole(n.Store) {
			complete++
		}
	}
	if complete >= l.Slots {
		verified := func(n *catalog.Node) bool {
			return slices.Contains(present, n.Store) && live(n.Store) && whole(n.Store)
		}
		before := catalog.Zones(nodes, l.Spread, verified)
		after := catalog.Zones(nodes, l.Spread, func(n *catalog.Node) bool { return !n.Draining && verified(n) })
		if after < min(before, l.Zones) {
			return g.Have // the draining node has the only verified replica in a required zone
		}
		return stay
	}
	added := fill(able, live, Layout{Slots: l.Slots + down, Spread: l.Spread}, uint64(g.ID), stay)[len(stay):]
	if len(added) == 0 || slices.ContainsFunc(added, ident.StoreID.IsZero) || len(present)+len(added) > catalog.MaxSlots {
		return g.Have
	}
	return append(present, added...)
}
