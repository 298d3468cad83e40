package planner

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/base/ident"
)

// SeedState is the state of the node at one address of the join list, as seen by a new node that belongs to no
// cluster yet.
type SeedState uint8

const (
	// SeedUnreachable means that no node with the cluster's secret responded.
	SeedUnreachable SeedState = iota
	// SeedSelf means that the address belongs to the probing node itself.
	SeedSelf
	// SeedEmpty means that the node has confirmed that it belongs to no cluster.
	SeedEmpty
	// SeedOccupied means that the node has data or may have some. Older versions give the same response when they are
	// empty as when they are restarting.
	SeedOccupied
)

// Seed is the result of probing one address of the join list.
type Seed struct {
	Addr  string
	State SeedState
	// Store is the probed node's store ID. It is set only if the probe reached this node itself (SeedSelf) or a
	// node that belongs to no cluster (SeedEmpty).
	Store ident.StoreID
	// Founder is the first address in the probed node's own join list, which is the only node that it would let
	// create the cluster. It is set only for SeedEmpty.
	Founder string
}

// CheckFounding returns nil if this node may create a new cluster, and otherwise the reason to wait. The seeds
// are the probe results for the whole join list, in order, and there must be at least one. The needed argument
// is the number of distinct nodes, including this one, that must belong to no cluster.
//
// Only the first node of the list may create the cluster, and it counts only nodes whose own list starts with
// the same address. Each node thus supports a single founder, and two founders cannot both collect a majority
// of a list.
func CheckFounding(seeds []Seed, needed int) error {
	founder := seeds[0].Addr
	if seeds[0].State != SeedSelf {
		return fmt.Errorf("only the node at %s, the first address in join, founds a cluster", founder)
	}
	var empty []ident.StoreID
	var unreachable []string
	for _, s := range seeds {
		switch {
		case s.State == SeedUnreachable:
			unreachable = append(unreachable, s.Addr)
		case s.State == SeedOccupied:
			return fmt.Errorf("the node at %s may belong to a cluster: it has data, or its version cannot report that it has none", s.Addr)
		case s.State == SeedEmpty && s.Founder != founder:
			return fmt.Errorf("join starts with %q here and with %q on the node at %s: give all nodes the same list", founder, s.Founder, s.Addr)
		case !slices.Contains(empty, s.Store):
			empty = append(empty, s.Store)
		}
	}
	switch {
	case len(empty) >= needed:
		return nil
	case len(unreachable) > 0:
		return fmt.Errorf("founding a cluster needs %d empty nodes and there are %d: waiting for %s", needed, len(empty), strings.Join(unreachable, ", "))
	default:
		return fmt.Errorf("founding a cluster needs %d empty nodes, but the addresses in join lead to only %d", needed, len(empty))
	}
}
