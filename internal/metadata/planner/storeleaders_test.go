package planner

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// pairsOn returns pairs whose state stores and side stores are both on the given nodes.
func pairsOn(leaders ...int) (pairs []StorePair) {
	for i, n := range leaders {
		cr := &catalog.Range{ID: ident.RangeID(i + 1), Owner: catalog.Owner{Store: store(n)}}
		pairs = append(pairs, StorePair{Range: cr, Leader: store(n), SideLeader: store(n)})
	}
	return pairs
}

func applyMove(pairs []StorePair, m StoreMove) {
	p := &pairs[m.Number]
	if m.State {
		p.Leader, p.Range.Owner = m.To.Store, m.To
	}
	if m.Side {
		p.SideLeader = m.To.Store
	}
}

func TestStateStoresMoveOnlyWhenNeeded(t *testing.T) {
	sideOn := func(pairs []StorePair, number, node int) []StorePair {
		pairs[number].SideLeader = store(node)
		return pairs
	}
	move := func(number, to int, state, side bool) []StoreMove {
		return []StoreMove{{Number: number, State: state, Side: side, To: catalog.Owner{Store: store(to)}}}
	}
	for name, c := range map[string]struct {
		pairs  []StorePair
		usable func(ident.StoreID) bool
		want   []StoreMove
	}{
		"balanced":                 {pairsOn(2, 3, 1), everybody, nil},
		"one node is down":         {pairsOn(1, 2, 1), but(3), nil},
		"the directory stays":      {pairsOn(1, 1, 2), everybody, move(1, 3, true, true)},
		"the newest goes":          {pairsOn(1, 2, 2), everybody, move(2, 3, true, true)},
		"a node stops":             {pairsOn(3, 1), but(3), move(0, 2, true, true)},
		"no node can take it":      {pairsOn(1, 1, 1), but(1, 2, 3), nil},
		"the side store follows":   {sideOn(pairsOn(1, 2, 3), 1, 3), everybody, move(1, 2, false, true)},
		"the side store waits":     {sideOn(pairsOn(1, 1), 1, 3), everybody, move(1, 3, true, false)},
		"surplus does not balance": {pairsOn(1, 1, 2, 3, 3, 2), everybody, append(move(1, 3, true, true), move(4, 1, true, true)...)},
	} {
		got := PlaceStateStores(anywhere(3), c.usable, c.pairs)
		for i := range got {
			got[i].To.Process = ident.Incarnation{}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: moves = %+v, want %+v", name, got, c.want)
		}
	}
}

func TestSideStoreWaitsForFailoverOfItsStateStore(t *testing.T) {
	pairs := pairsOn(3, 1)
	pairs[0].SideLeader = store(1)
	if got := OwnStoreMoves(store(1), anywhere(3), but(3), pairs); len(got) > 0 {
		t.Errorf("moves = %+v, want none", got)
	}
	if got := OwnStoreMoves(store(1), anywhere(3), but(1, 3), pairs); len(got) != 2 || !got[0].Side || got[0].State {
		t.Errorf("moves of a node that stops = %+v, want all of its stores", got)
	}
}

// drawStores draws a cluster in which some nodes are draining or not usable, and some stores do not exist or have no leader.
func drawStores(t *rapid.T) (nodes []*catalog.Node, usable func(ident.StoreID) bool, pairs []StorePair) {
	nodes = anywhere(rapid.IntRange(1, 7).Draw(t, "nodes"))
	node := rapid.IntRange(1, len(nodes))
	for _, n := range rapid.SliceOfN(node, 0, 2).Draw(t, "draining") {
		nodes[n-1].Draining = true
	}
	pairs = pairsOn(rapid.SliceOfN(node, 0, 10).Draw(t, "leaders")...)
	for i := range pairs {
		switch rapid.IntRange(0, 7).Draw(t, "variant") {
		case 0:
			pairs[i] = StorePair{}
		case 1:
			pairs[i].SideLeader = ident.StoreID{}
		case 2:
			pairs[i].SideLeader = store(node.Draw(t, "side"))
		case 3:
			pairs[i].Leader = store(node.Draw(t, "successor"))
		case 4:
			pairs[i].Leader = ident.StoreID{}
		}
	}
	return nodes, but(rapid.SliceOfN(node, 0, 3).Draw(t, "unusable")...), pairs
}

func TestAppliedStorePlanLeavesNothingToMove(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes, usable, pairs := drawStores(t)
		for _, m := range PlaceStateStores(nodes, usable, pairs) {
			applyMove(pairs, m)
		}
		if again := PlaceStateStores(nodes, usable, pairs); len(again) > 0 {
			t.Fatalf("the second plan has the moves %+v", again)
		}
		led := map[ident.StoreID]int{}
		for _, n := range nodes {
			if inService(n) && usable(n.Store) {
				led[n.Store] = 0
			}
		}
		if len(led) == 0 {
			return
		}
		for number, p := range pairs {
			if _, ok := led[p.Leader]; p.Range != nil && (!ok || !p.SideLeader.IsZero() && p.SideLeader != p.Leader) {
				t.Fatalf("pair %d is on %v and %v", number, p.Leader, p.SideLeader)
			}
			if p.Range != nil && number < Remaining(nodes) {
				led[p.Leader]++
			}
		}
		if counts := slices.Sorted(maps.Values(led)); counts[len(counts)-1] > counts[0]+1 {
			t.Fatalf("the nodes lead %v stores", counts)
		}
	})
}

// Each node carries out its own moves, and plans again while the others are half done.
func TestPartlyAppliedStorePlansConverge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes, usable, pairs := drawStores(t)
		for steps := 0; ; steps++ {
			moves := PlaceStateStores(nodes, usable, pairs)
			if len(moves) == 0 {
				return
			}
			if steps > 4*len(pairs) {
				t.Fatalf("%+v are left after %d transfers", moves, steps)
			}
			m := rapid.SampledFrom(moves).Draw(t, "move")
			if m.State && m.Side {
				m.State = rapid.Bool().Draw(t, "state store first")
				m.Side = !m.State
			}
			applyMove(pairs, m)
		}
	})
}
