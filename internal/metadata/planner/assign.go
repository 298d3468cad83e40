package planner

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Sealed describes a sealed segment whose replica set Assign evaluates.
type Sealed struct {
	ID ident.SegmentID
	// Have is the segment's current replica set.
	Have []ident.StoreID
	// Rebalance moves the segment to the stores that placement would choose today. Otherwise existing replicas
	// stay where they can.
	Rebalance bool
}

// Assign returns the next replica set for a sealed segment. It first adds stores, to replace lost or draining
// ones or to reach the replication factor. It removes a store that is not lost only once the callback reports
// that every remaining store has a complete copy.
//
// The done result is true if no further change is needed. If it is false and the set is unchanged, the caller
// must wait for copies to finish.
func Assign(
	nodes []*catalog.Node, live func(ident.StoreID) bool, l Layout, g Sealed, whole func(ident.StoreID) bool,
) (next []ident.StoreID, done bool) {
	var present, stay []ident.StoreID
	var able []*catalog.Node
	for _, n := range nodes {
		has := slices.Contains(g.Have, n.Store)
		if has && !n.Lost {
			present = append(present, n.Store)
		}
		if inService(n) && (has || live(n.Store)) {
			able = append(able, n)
			if has && !g.Rebalance {
				stay = append(stay, n.Store)
			}
		}
	}
	if len(present) == 0 {
		return g.Have, true // no replica survives to copy from
	}
	there := func(s ident.StoreID) bool { return live(s) || slices.Contains(present, s) }
	wanted := slices.DeleteFunc(fill(able, there, l, uint64(g.ID), stay), ident.StoreID.IsZero)
	next = slices.Clone(present)
	for _, s := range wanted {
		if !slices.Contains(present, s) && len(next) < catalog.MaxSlots {
			next = append(next, s)
		}
	}
	switch {
	case len(wanted) == 0 || len(next) == len(present) && len(wanted) == len(present):
		return g.Have, true
	case len(next) > len(present):
		return next, false
	case !slices.ContainsFunc(wanted, func(s ident.StoreID) bool { return !whole(s) }):
		return wanted, false
	}
	return g.Have, false
}
