package planner

import (
	"cmp"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

const (
	// SettleSamples is the number of consecutive load samples that must show an imbalance before leaders move. A node that has
	// received a range needs two samples to measure and report its load, and one that has just started needs time to catch up.
	SettleSamples = 3
	// MaxMoves limits the leaders that one node gives away in one plan.
	MaxMoves = 256
	// Leaders move for their number only if two nodes differ by more than minCountTolerance ranges, and by more than
	// 1/countToleranceDivisor of the average.
	minCountTolerance     = 2
	countToleranceDivisor = 10
)

// LeaderView is what a node knows about the cluster when it plans to give leaders away.
type LeaderView struct {
	Self  ident.StoreID
	Nodes []*catalog.Node
	// Usable reports whether a store may receive leaders, and Load returns the sum of Load.Weight over its ranges.
	Usable func(ident.StoreID) bool
	Load   func(ident.StoreID) uint64
	// Census is nil if leaders must not move for their number.
	Census Census
	// Generation changes whenever a node joins, leaves, fails or returns.
	Generation uint64
	// Busy lists the node's ranges whose load is being measured. Idle returns its other ranges. There may be very many, so it is
	// called only if some must move.
	Busy []RangeLoad
	Idle func() []RangeLoad
}

// Move is a planned transfer of a range's leadership.
type Move struct {
	RangeLoad
	To catalog.Owner
}

// LeaderPlanner decides which leaders a node gives away. Every node runs one, and they need no coordination, because each gives
// away only its own share of the surplus.
//
// It evens out the load first, and then the number of ranges, which predicts the load of those that are idle now. Leaders cannot move
// back and forth under a steady load: a move for load reduces the sum of the squares of the nodes' loads, and a move for the number
// reduces the sum of the squares of the counts without raising the first sum. Thresholds and SettleSamples absorb noise.
type LeaderPlanner struct {
	generation uint64
	// overloaded and uneven count the latest consecutive samples that called for a move because of the load and of the counts.
	overloaded, uneven int
	requested          bool
}

// Request makes the next plans even out the counts at once, without any tolerance, and with large ranges too.
func (p *LeaderPlanner) Request() { p.requested = true }

// Next returns the moves to make after a load sample or a Request.
func (p *LeaderPlanner) Next(v *LeaderView) (moves []Move) {
	if v.Generation != p.generation {
		p.generation, p.overloaded, p.uneven = v.Generation, 0, 0
	}
	first, overloaded := Relieve(v.Nodes, v.Usable, v.Load, v.Busy)
	quotas := v.countQuotas(p.requested)
	p.overloaded, p.uneven = extendStreak(p.overloaded, overloaded), extendStreak(p.uneven, len(quotas) > 0)
	switch {
	case p.requested:
		moves = v.evenCounts(quotas, true)
		p.requested = len(moves) > 0
	case p.overloaded >= SettleSamples:
		moves = v.shedLoad(first)
	case p.uneven >= SettleSamples:
		moves, p.uneven = v.evenCounts(quotas, false), 0
	}
	if len(moves) > 0 {
		p.overloaded, p.uneven = 0, 0
	}
	return moves
}

func extendStreak(n int, holds bool) int {
	if !holds {
		return 0
	}
	return n + 1
}

// candidates returns the nodes that may receive leaders, which can include this one.
func (v *LeaderView) candidates() []*catalog.Node {
	return slices.DeleteFunc(slices.Clone(v.Nodes), func(n *catalog.Node) bool { return !inService(n) || !v.Usable(n.Store) })
}

// loadShares returns how much load this node may give to each node that is below the average. It divides each deficit among
// the nodes above the average, so that no node passes the average if all of them act at once.
func (v *LeaderView) loadShares() map[ident.StoreID]uint64 {
	nodes, mean, surplus := v.candidates(), 0.0, 0.0
	for _, n := range nodes {
		mean += float64(v.Load(n.Store)) / float64(len(nodes))
	}
	for _, n := range nodes {
		surplus += max(float64(v.Load(n.Store))-mean, 0)
	}
	mine, shares := float64(v.Load(v.Self))-mean, map[ident.StoreID]uint64{}
	for _, n := range nodes {
		if deficit := mean - float64(v.Load(n.Store)); deficit > 0 && mine > 0 {
			shares[n.Store] = uint64(deficit*mine/max(surplus, mine) + 0.5)
		}
	}
	return shares
}

// shedLoad returns the first move, and as many more as fit in this node's shares.
func (v *LeaderView) shedLoad(first Move) []Move {
	moves, shares, nodes := []Move{first}, v.loadShares(), v.candidates()
	if shares[first.To.Store] < first.Rate {
		return moves
	}
	shares[first.To.Store] -= first.Rate
	for _, l := range busiestFirst(v.Busy) {
		if l.Range == first.Range || l.Rate < minMovedWeight || len(moves) == MaxMoves {
			continue
		}
		if i := slices.IndexFunc(nodes, func(n *catalog.Node) bool { return shares[n.Store] >= l.Rate && l.canMoveTo(n.Store) }); i >= 0 {
			shares[nodes[i].Store] -= l.Rate
			moves = append(moves, Move{l, ownerOf(nodes[i])})
		}
	}
	return moves
}

// quota is the number of ranges that this node should give to another.
type quota struct {
	to     catalog.Owner
	ranges int
}

// countQuotas returns this node's part in evening out the counts. All nodes compute the same sequence of steps, each from the
// node with the most ranges to the node with the fewest, and each carries out its own.
func (v *LeaderView) countQuotas(exact bool) (quotas []quota) {
	nodes := v.candidates()
	counts, total := make([]LeaderCount, len(nodes)), 0
	for i, n := range nodes {
		counts[i] = v.Census[n.Store]
		total += counts[i].Led
	}
	tolerance := max(minCountTolerance, total/max(len(nodes), 1)/countToleranceDivisor)
	if exact {
		tolerance = 1
	}
	given, mine := make([]int, len(nodes)), 0
	for steps := 0; mine < MaxMoves && steps < MaxMoves*len(nodes); steps++ {
		from, to := extremes(counts)
		if from < 0 || counts[from].Led-counts[to].Led <= tolerance {
			break
		}
		tolerance = 1 // having started, go all the way, so that the next new topic does not start it again
		counts[from].Led--
		counts[to].Led++
		if nodes[from].Store == v.Self {
			given[to]++
			mine++
		}
	}
	for i, n := range given {
		if n > 0 {
			quotas = append(quotas, quota{ownerOf(nodes[i]), n})
		}
	}
	return quotas
}

// extremes returns the index of the highest count that includes a movable range, or -1, and the index of the lowest count.
func extremes(counts []LeaderCount) (most, fewest int) {
	most = -1
	for i, c := range counts {
		if c.Led > c.Fixed && (most < 0 || c.Led > counts[most].Led) {
			most = i
		}
		if c.Led < counts[fewest].Led {
			fewest = i
		}
	}
	return most, fewest
}

// evenCounts chooses the ranges that fill the quotas. It begins with busy ranges that fit in the target's share of the load, which
// would otherwise have to move later. It continues with the least busy ones, as long as the target stays less loaded than this node.
func (v *LeaderView) evenCounts(quotas []quota, withLarge bool) (moves []Move) {
	if len(quotas) == 0 {
		return nil
	}
	left, shares, mine := slices.Concat(v.Busy, v.Idle()), v.loadShares(), v.Load(v.Self)
	moved := map[*catalog.Range]bool{}
	for _, q := range quotas {
		to, share := q.to.Store, shares[q.to.Store]
		theirs := v.Load(to)
		movable := slices.DeleteFunc(slices.Clone(left), func(l RangeLoad) bool { return l.Large && !withLarge || !l.canMoveTo(to) })
		slices.SortFunc(movable, func(a, b RangeLoad) int {
			return cmp.Or(cmp.Compare(a.Rate, b.Rate), cmp.Compare(a.distanceTo(to), b.distanceTo(to)), cmp.Compare(a.Range.ID, b.Range.ID))
		})
		take := func(l RangeLoad, fits bool) {
			if fits && q.ranges > 0 && !moved[l.Range] {
				moves, moved[l.Range] = append(moves, Move{l, q.to}), true
				q.ranges, share, mine, theirs = q.ranges-1, share-min(share, l.Rate), mine-min(mine, l.Rate), theirs+l.Rate
			}
		}
		for _, l := range slices.Backward(movable) {
			take(l, l.Rate > 0 && l.Rate <= share && theirs+l.Rate <= mine)
		}
		for _, l := range movable {
			take(l, l.Rate == 0 || theirs+l.Rate < mine)
		}
	}
	return moves
}
