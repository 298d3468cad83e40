package planner

import (
	"cmp"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Load tracks the write rate and the request rate of a range from periodic samples.
type Load struct {
	// Rate is the number of bytes written per second since the previous sample, and Requests the number of appends and key
	// operations per second.
	Rate, Requests uint64
	// Busy counts the latest consecutive samples in which the write rate was at or above the topic's split-rate
	// setting. Quiet counts those in which it was below a quarter of that. The gap between the thresholds keeps
	// merged ranges from being split again at once.
	Busy, Quiet int

	at    time.Duration
	total Totals
}

// Totals holds the cumulative counters of a range.
type Totals struct{ Bytes, Requests uint64 }

// Next returns the load after a new sample.
func (l Load) Next(now time.Duration, total Totals, splitRate uint64) Load {
	next := Load{at: now, total: total}
	if l.at == 0 || now <= l.at || total.Bytes < l.total.Bytes || total.Requests < l.total.Requests {
		return next
	}
	seconds := (now - l.at).Seconds()
	next.Rate = uint64(float64(total.Bytes-l.total.Bytes) / seconds)
	next.Requests = uint64(float64(total.Requests-l.total.Requests) / seconds)
	switch {
	case splitRate == 0:
	case next.Rate >= splitRate:
		next.Busy = l.Busy + 1
	case next.Rate < splitRate/4:
		next.Quiet = l.Quiet + 1
	}
	return next
}

const (
	// requestWeight is the number of written bytes that weigh as much as one request.
	requestWeight = 2 << 10
	// A range that weighs less than idleWeight counts as idle, and only one that weighs at least minMovedWeight is moved for its
	// load. Without the gap, a range near the threshold would be moved away for its load, and back to even out the counts.
	idleWeight     = 8 << 10
	minMovedWeight = 4 * idleWeight
	// Leadership moves only if the load difference between two nodes is at least minImbalanceBytes per second and
	// at least 1/imbalanceDivisor of the busier node's load.
	minImbalanceBytes = 1 << 20
	imbalanceDivisor  = 4
	// The ranges that can move must carry at least 1/gainDivisor of a node's load. Otherwise one very busy range would drive
	// all others from its node, to no effect.
	gainDivisor = 10
	// maxRemoteIndexBytes is the size up to which a new leader may have to read a topic from other nodes to build its key index.
	maxRemoteIndexBytes = 16 << 20
)

// Weight returns the work that the range causes its leader, expressed in bytes per second.
func (l Load) Weight() uint64 {
	if weight := l.Rate + l.Requests*requestWeight; weight >= idleWeight {
		return weight
	}
	return 0
}

// CostlyToIndex reports whether a range of the topic would be unavailable for a noticeable time if its new leader had to build
// the key index from nothing. openBytes is the size of the range's open segment.
func CostlyToIndex(t *catalog.Topic, openBytes uint64) bool {
	if !t.ReadByKey() {
		return false
	}
	for _, r := range t.Ranges {
		for i := range r.Segments {
			openBytes += r.Segments[i].Bytes
		}
	}
	return openBytes > maxRemoteIndexBytes
}

// RangeLoad is a range that a broker leads.
type RangeLoad struct {
	Range *catalog.Range
	// Rate is the range's Load.Weight.
	Rate uint64
	// Pinned is set if the range must stay with its leader for now.
	Pinned bool
	// Large is the result of CostlyToIndex. Such a range moves only to a replica, which keeps a key index of its own.
	Large bool
}

func (l RangeLoad) canMoveTo(s ident.StoreID) bool {
	r := l.Range
	return !l.Pinned && r.Open != nil && s != r.Owner.Store && !isFixed(r) && (!l.Large || r.Open.On(s))
}

// distanceTo returns 0 if the store is a replica of the range's open segment, and 1 if it would have to read from another node.
func (l RangeLoad) distanceTo(s ident.StoreID) int {
	if l.Range.Open.On(s) {
		return 0
	}
	return 1
}

func busiestFirst(led []RangeLoad) []RangeLoad {
	return slices.SortedFunc(slices.Values(led), func(a, b RangeLoad) int {
		return cmp.Or(cmp.Compare(b.Rate, a.Rate), cmp.Compare(a.Range.ID, b.Range.ID))
	})
}

// Relieve chooses a range that an overloaded broker should hand off, and its new leader. It picks the busiest
// range that can move without substantially reversing the imbalance, and the least loaded usable node that can take
// it. load returns the total weight of the ranges that a store leads.
func Relieve(nodes []*catalog.Node, usable func(ident.StoreID) bool, load func(ident.StoreID) uint64, led []RangeLoad) (first Move, ok bool) {
	var mine, movable uint64
	for _, l := range led {
		mine += l.Rate
	}
	least := max(minImbalanceBytes, mine/imbalanceDivisor)
	targets := slices.DeleteFunc(slices.Clone(nodes), func(n *catalog.Node) bool {
		return !inService(n) || !usable(n.Store) || load(n.Store)+least > mine
	})
	if len(targets) == 0 {
		return first, false
	}
	for _, l := range busiestFirst(led) {
		fitting := slices.DeleteFunc(slices.Clone(targets), func(n *catalog.Node) bool {
			// Skip a move that would leave the target noticeably busier than this broker.
			gap := mine - min(mine, load(n.Store))
			return l.Rate < minMovedWeight || !l.canMoveTo(n.Store) || 2*l.Rate > gap+gap/4
		})
		if len(fitting) == 0 {
			continue
		}
		if movable == 0 {
			first = Move{l, ownerOf(slices.MinFunc(fitting, func(a, b *catalog.Node) int {
				return cmp.Or(cmp.Compare(load(a.Store), load(b.Store)), cmp.Compare(l.distanceTo(a.Store), l.distanceTo(b.Store)))
			}))}
		}
		if movable += l.Rate; movable >= mine/gainDivisor {
			return first, true
		}
	}
	return Move{}, false
}
