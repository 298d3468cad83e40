package timeofday

import (
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

const (
	// sampleLifetime is how long a sample of another node's clock counts.
	sampleLifetime = 1500 * time.Millisecond
	// confirmTime is how long a majority must show a step before the cluster time follows it. Delayed messages look
	// like clocks that are behind, and a sample may come from a clock that has been corrected since. Both have expired
	// by then.
	confirmTime = 2 * time.Second
	// maxOutage is how far past the last append a clock may be for that append to speak for it. This limits the harm if
	// the log was ahead, and the clock is the wrong one after all.
	maxOutage = time.Hour
)

// Agreement is one node's estimate of the cluster time. The zero value does not know the time yet.
//
// While the local clock agrees with the cluster time, it is the cluster time, so that network delays add no noise.
// Otherwise the cluster time advances with elapsed time.
type Agreement struct {
	origin       ident.Timestamp
	known, local bool
	samples      map[ident.StoreID]sample
	// support is the largest number of clocks that have agreed with the cluster time since its last step.
	support int
	// updated is the time of the last update, and undisputed the last time at which no majority showed a step.
	updated, undisputed time.Duration
	// lastAppend is the latest append time from before this node started, or 0.
	lastAppend ident.Timestamp
}

// sample holds the origins of another node's clock and of its cluster time, which is 0 if it reported none.
type sample struct {
	clock, cluster ident.Timestamp
	received       time.Duration
}

// Origin returns the origin of the cluster time. While that is not known, it returns the local clock's.
func (a *Agreement) Origin() (origin ident.Timestamp, known bool) { return a.origin, a.known }

// IsLocal reports whether the cluster time is read from the local clock.
func (a *Agreement) IsLocal() bool { return a.local || !a.known }

// Observe records the reading of another node's clock, and its cluster time or 0. It reports whether the sample calls for
// an Update now. Updating after every sample would take time quadratic in the number of nodes.
func (a *Agreement) Observe(elapsed time.Duration, from ident.StoreID, clock, cluster ident.Timestamp) bool {
	if a.samples == nil {
		a.samples = map[ident.StoreID]sample{}
	}
	before, s := a.samples[from], sample{clock: clock.Add(-elapsed), received: elapsed}
	if cluster != 0 {
		s.cluster = cluster.Add(-elapsed)
	}
	a.samples[from] = s
	return !a.known || !Agree(before.clock, s.clock)
}

// Offset returns how far another node's clock is ahead of the cluster time, or 0 if that is not known.
func (a *Agreement) Offset(of ident.StoreID) time.Duration {
	if s, ok := a.samples[of]; ok && a.known {
		return s.clock.Sub(a.origin)
	}
	return 0
}

// Update recomputes the cluster time from the origin of the local clock and the samples. nodes is the size of the
// cluster. A cluster member must call it several times per second.
func (a *Agreement) Update(elapsed time.Duration, own ident.Timestamp, nodes int) {
	maps.DeleteFunc(a.samples, func(_ ident.StoreID, s sample) bool { return elapsed-s.received > sampleLifetime })
	if !a.known || elapsed-a.updated > sampleLifetime {
		a.undisputed = elapsed // a pause of this process confirms nothing
	}
	a.updated = elapsed
	clocks := a.clocks(own)
	nodes = max(nodes, len(clocks))
	if !a.known {
		if a.origin, a.known = a.initial(elapsed, clocks, nodes); !a.known {
			a.origin = own
			return
		}
	}
	a.followMajority(elapsed, clocks, nodes)
	// Returning to the local clock takes a closer match than leaving it, so that a clock at the limit does not flap.
	if a.local = a.local && Agree(own, a.origin) || within(own, a.origin, Tolerance/2); a.local {
		a.origin = own
	}
	a.support = max(a.support, countAgreeing(clocks, a.origin))
}

// Recall records the latest append time from before this node started, which can settle a dispute between clocks. It must
// not be called before the size of the cluster is known.
func (a *Agreement) Recall(lastAppend ident.Timestamp) { a.lastAppend = lastAppend }

// Assume stops waiting for more clocks, and takes the median of those at hand if the time is not known yet. Of two
// middle clocks it takes the earlier one, because expiring late does less harm than expiring early.
func (a *Agreement) Assume(own ident.Timestamp) {
	if !a.known {
		a.origin, a.known = median(a.clocks(own)), true
	}
}

// clocks returns the origins of all clocks, sorted.
func (a *Agreement) clocks(own ident.Timestamp) []ident.Timestamp {
	all := append(make([]ident.Timestamp, 0, 1+len(a.samples)), own)
	for s := range maps.Values(a.samples) {
		all = append(all, s.clock)
	}
	slices.Sort(all)
	return all
}

// initial returns the origin for a node that has just started. The local clock alone never suffices, because a starting
// node may not know all members yet.
func (a *Agreement) initial(elapsed time.Duration, clocks []ident.Timestamp, nodes int) (origin ident.Timestamp, ok bool) {
	if len(clocks) > 1 && countAgreeing(clocks, median(clocks)) > nodes/2 {
		return median(clocks), true
	}
	var reported []ident.Timestamp
	for s := range maps.Values(a.samples) {
		if s.cluster != 0 {
			reported = append(reported, s.cluster)
		}
	}
	if len(reported) == 0 {
		return a.afterLastAppend(elapsed, clocks, nodes)
	}
	slices.Sort(reported)
	return median(reported), true
}

// afterLastAppend returns the earliest clock that has reached the last append, if the median has not. Under the median, logs
// would continue from their last appends. They would skip the outage when the clock is corrected, and the TTLs set until then
// would end early by as much.
//
// It does not wait like Assume, so that nodes with older logs learn the result before they assume another time.
func (a *Agreement) afterLastAppend(elapsed time.Duration, clocks []ident.Timestamp, nodes int) (origin ident.Timestamp, ok bool) {
	reached := func(clock ident.Timestamp) bool { return clock.Add(elapsed+Tolerance) >= a.lastAppend }
	first := slices.IndexFunc(clocks, reached)
	if len(clocks) <= nodes/2 || first < 0 || reached(median(clocks)) {
		return 0, false
	}
	return clocks[first], clocks[first].Add(elapsed) <= a.lastAppend.Add(maxOutage)
}

// followMajority moves the cluster time if a majority of the clocks is on the same side of it.
func (a *Agreement) followMajority(elapsed time.Duration, clocks []ident.Timestamp, nodes int) {
	target := a.origin
	if majority := nodes/2 + 1; len(clocks) >= majority {
		target = min(max(target, clocks[len(clocks)-majority]), clocks[majority-1])
	}
	switch support := countAgreeing(clocks, target); {
	case Agree(target, a.origin):
		// Only a later time is taken, because every sample is behind by its delay.
		a.origin, a.undisputed = max(a.origin, target), elapsed
	case support == nodes, support > max(a.support, nodes/2), elapsed-a.undisputed >= confirmTime:
		a.origin, a.undisputed, a.support = target, elapsed, support
	}
}

func median(sorted []ident.Timestamp) ident.Timestamp { return sorted[(len(sorted)-1)/2] }

func countAgreeing(clocks []ident.Timestamp, with ident.Timestamp) (n int) {
	for _, c := range clocks {
		if Agree(c, with) {
			n++
		}
	}
	return n
}
