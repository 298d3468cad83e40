package planner

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// StorePair is a state store with its side store. The two should have the same leader.
type StorePair struct {
	// Range is the state store's range, or nil if that store does not exist.
	Range *catalog.Range
	// Leader leads the state store and SideLeader the side store, or should take it over. They are zero if there is no such node.
	Leader, SideLeader ident.StoreID
}

// StoreMove is a transfer of one or both stores of a StorePair.
type StoreMove struct {
	// Number is the number of the state store.
	Number int
	// State and Side select the stores that move.
	State, Side bool
	To          catalog.Owner
}

// PlaceStateStores returns the moves that give each pair its wanted leader. The pairs are indexed by their numbers, and usable
// reports whether a node can take leaders. After the moves, it finds nothing more to move.
//
// A state store leaves a node that is draining or not usable for one of those that lead the fewest. It leaves any other node only
// for one that leads at least two fewer, because each move pauses its groups and queues. The highest number then goes first: after a
// queue was sharded, that store is new and nearly empty. Store 0, on which loading any state depends, never moves for balance.
//
// The first stores, one for each node, are balanced without regard to the others, which a cluster that has shrunk leaves mostly empty.
func PlaceStateStores(nodes []*catalog.Node, usable func(ident.StoreID) bool, pairs []StorePair) (moves []StoreMove) {
	p := storePlacement{pairs: pairs, led: map[ident.StoreID]int{}, wanted: make([]ident.StoreID, len(pairs))}
	for _, n := range nodes {
		if inService(n) && usable(n.Store) {
			p.hosts = append(p.hosts, n)
		}
	}
	if len(p.hosts) == 0 {
		return nil
	}
	first := min(Remaining(nodes), len(pairs))
	p.balance(0, first)
	p.balance(first, len(pairs))
	for number, pair := range pairs {
		if to := p.host(p.wanted[number]); to != nil {
			m := StoreMove{Number: number, To: catalog.Owner{Store: to.Store, Process: to.Process}}
			if m.State, m.Side = pair.Leader != to.Store, !pair.SideLeader.IsZero() && pair.SideLeader != to.Store; m.State || m.Side {
				moves = append(moves, m)
			}
		}
	}
	return moves
}

// OwnStoreMoves returns the part of PlaceStateStores that concerns the stores that self leads. A side store does not go ahead of a
// state store that is on an unusable node, because a failover may take that one elsewhere.
func OwnStoreMoves(self ident.StoreID, nodes []*catalog.Node, usable func(ident.StoreID) bool, pairs []StorePair) (own []StoreMove) {
	for _, m := range PlaceStateStores(nodes, usable, pairs) {
		pair := pairs[m.Number]
		m.State = m.State && pair.Leader == self
		m.Side = m.Side && pair.SideLeader == self && (usable(pair.Leader) || !usable(self))
		if m.State || m.Side {
			own = append(own, m)
		}
	}
	return own
}

// storePlacement is the working state of PlaceStateStores.
type storePlacement struct {
	pairs []StorePair
	// hosts are the nodes that may lead stores.
	hosts []*catalog.Node
	// wanted holds the leaders of the pairs that have been placed, and led counts those pairs by leader.
	wanted []ident.StoreID
	led    map[ident.StoreID]int
}

// balance places the pairs with the numbers from first up to end, in addition to those before them.
func (p *storePlacement) balance(first, end int) {
	for number := first; number < end; number++ {
		if pair := p.pairs[number]; pair.Range != nil && p.host(pair.Leader) != nil {
			p.assign(number, pair.Leader)
		}
	}
	for number := first; number < end; number++ {
		if p.pairs[number].Range != nil && p.wanted[number].IsZero() {
			p.assign(number, p.target(number))
		}
	}
	for number := end - 1; number >= max(first, 1); number-- {
		if from := p.wanted[number]; !from.IsZero() && p.led[from] >= p.fewest()+2 {
			p.assign(number, p.target(number))
			p.led[from]--
		}
	}
}

func (p *storePlacement) assign(number int, to ident.StoreID) {
	p.wanted[number] = to
	p.led[to]++
}

// target returns a host that leads the fewest pairs. It prefers the leader of the side store, which then need not move.
func (p *storePlacement) target(number int) ident.StoreID {
	pair, fewest := p.pairs[number], p.fewest()
	isIdlest := func(s ident.StoreID) bool { return p.led[s] == fewest }
	if p.host(pair.SideLeader) != nil && isIdlest(pair.SideLeader) {
		return pair.SideLeader
	}
	if to, ok := TransferTarget(p.hosts, isIdlest, pair.Range); ok {
		return to.Store
	}
	return pair.Range.Owner.Store // the only host that TransferTarget leaves out
}

func (p *storePlacement) fewest() int {
	fewest := len(p.pairs)
	for _, n := range p.hosts {
		fewest = min(fewest, p.led[n.Store])
	}
	return fewest
}

// host returns the node with the given store if it may lead stores, and otherwise nil.
func (p *storePlacement) host(s ident.StoreID) *catalog.Node {
	if i := slices.IndexFunc(p.hosts, func(n *catalog.Node) bool { return n.Store == s }); i >= 0 {
		return p.hosts[i]
	}
	return nil
}
