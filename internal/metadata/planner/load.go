package planner

import (
	"cmp"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Load tracks the write rate of a range from periodic samples.
type Load struct {
	// Rate is the number of bytes written per second since the previous sample.
	Rate uint64
	// Busy counts the latest consecutive samples in which the write rate was at or above the topic's split-rate
	// setting. Quiet counts those in which it was below a quarter of that. The gap between the thresholds keeps
	// merged ranges from being split again at once.
	Busy, Quiet int

	at      time.Duration
	written uint64
}

// Next returns the load after a new sample. written is the range's cumulative count of bytes written.
func (l Load) Next(now time.Duration, written, splitRate uint64) Load {
	next := Load{at: now, written: written}
	if l.at == 0 || now <= l.at || written < l.written {
		return next
	}
	next.Rate = uint64(float64(written-l.written) / (now - l.at).Seconds())
	switch {
	case splitRate == 0:
	case next.Rate >= splitRate:
		next.Busy = l.Busy + 1
	case next.Rate < splitRate/4:
		next.Quiet = l.Quiet + 1
	}
	return next
}

// RangeLoad is a range that a broker leads, with its write rate in bytes per second.
type RangeLoad struct {
	Range *catalog.Range
	Rate  uint64
	// Pinned is set if the range must stay with its leader for now.
	Pinned bool
}

// Leadership moves only if the load difference between two nodes is at least minImbalanceBytes per second and
// at least 1/imbalanceDivisor of the busier node's load.
const (
	minImbalanceBytes = 1 << 20
	imbalanceDivisor  = 4
)

// Relieve chooses a range that an overloaded broker should hand off, and its new leader. It picks the busiest
// range that can move without substantially reversing the imbalance, and the least loaded usable replica of
// that range's open segment. load returns the total write rate of the ranges that a store leads.
func Relieve(nodes []*catalog.Node, usable func(ident.StoreID) bool, load func(ident.StoreID) uint64, led []RangeLoad) (r *catalog.Range, to catalog.Owner, any bool) {
	mine := uint64(0)
	for _, l := range led {
		mine += l.Rate
	}
	led = slices.SortedFunc(slices.Values(led), func(a, b RangeLoad) int {
		return cmp.Or(cmp.Compare(b.Rate, a.Rate), cmp.Compare(a.Range.ID, b.Range.ID))
	})
	least := max(minImbalanceBytes, mine/imbalanceDivisor)
	for _, l := range led {
		if l.Pinned || l.Range.Open == nil {
			continue
		}
		for _, n := range nodes {
			if !inService(n) || n.Store == l.Range.Owner.Store || !l.Range.Open.On(n.Store) || !usable(n.Store) {
				continue
			}
			// Skip a move that would leave the target noticeably busier than this broker.
			theirs := load(n.Store)
			if gap := mine - min(mine, theirs); gap < least || l.Rate == 0 || 2*l.Rate > gap+gap/4 {
				continue
			}
			if !any || theirs < load(to.Store) {
				r, to, any = l.Range, catalog.Owner{Store: n.Store, Process: n.Process}, true
			}
		}
		if any {
			return r, to, true
		}
	}
	return nil, to, false
}
