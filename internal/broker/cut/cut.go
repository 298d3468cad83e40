// Package cut takes consistent cuts of a cluster, from which backups and recovery manifests are copied. A cut is a catalog
// and an end for each of its open segments. If it contains a write, it contains every write that was acknowledged or read
// before that one began. Restoring it is therefore like recovering from a power failure.
//
// Any node can take a cut, in three steps:
//
//  1. Hold. Every node that owns a range closes its [Gate], behind which new appends wait.
//  2. Once all have confirmed that, the taker reads the catalog after a barrier.
//  3. Release. Each node reads the committed ends of its ranges, and then opens its gate.
//
// Let H be the moment at which the last gate closed. Every record in the cut passed a gate before H. Everything that was
// committed before H is in the cut, because the catalog and all ends are read after H. The catalog may change meanwhile,
// as no client's record can enter a new segment. A gate that has opened by itself voids the attempt.
//
// Decision 063 has the alternatives.
package cut

import (
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
)

// ID identifies one attempt to take a cut.
type ID = ident.Incarnation

// Cut is the state of a cluster at one moment.
type Cut struct {
	ID ID
	// Moment is when the last gate had closed, by the clock of this process.
	Moment time.Time
	// State holds all topics. The caller may modify it.
	State *catalog.State
	// Ends holds the ends of the open segments. A segment has no entry if the process that wrote it has exited. It can no
	// longer grow, so its end can be read at any later time.
	Ends map[ident.SegmentID]ident.Offset
	// Unavailable lists the topics that the cut does not cover, because one of their leaders is unreachable.
	Unavailable []ident.TopicID
	// Final is set if the cluster is read-only, and no node can acknowledge a write that the cut lacks until that ends. Unconfirmed is
	// the error of Cluster.ConfirmStopped, if that is the obstacle.
	Final       bool
	Unconfirmed error
}

// Report is a node's response to the end of a hold.
type Report struct {
	Process ident.Incarnation
	// Commits has an entry for each range that the process has led.
	Commits map[ident.RangeID]leader.Position
}

// rangeRef is a range with an open segment, and its topic.
type rangeRef struct {
	topic *catalog.Topic
	*catalog.Range
}

// openRanges returns the ranges that have an open segment.
func openRanges(topics []*catalog.Topic) (list []rangeRef) {
	for _, t := range topics {
		for _, r := range t.Ranges {
			if r.Open != nil {
				list = append(list, rangeRef{t, r})
			}
		}
	}
	return list
}

// ownersOf returns the stores that own the ranges, in a fixed order.
func ownersOf(ranges []rangeRef) []ident.StoreID {
	owners := map[ident.StoreID]bool{}
	for _, r := range ranges {
		owners[r.Owner.Store] = true
	}
	return slices.SortedFunc(maps.Keys(owners), func(a, b ident.StoreID) int { return slices.Compare(a[:], b[:]) })
}

// resolution is what the reports say about the open segments of a catalog.
type resolution struct {
	ends map[ident.SegmentID]ident.Offset
	// sealed lists the ranges whose owner sealed the segment during the hold. The segment ends at its seal, which is in any
	// later catalog.
	sealed []rangeRef
	// uncovered lists the ranges whose owner was not held.
	uncovered []rangeRef
}

// resolve finds the end of each open segment. Only a range's owner can have written to the segment.
func resolve(ranges []rangeRef, reports map[ident.StoreID]Report) resolution {
	res := resolution{ends: make(map[ident.SegmentID]ident.Offset, len(ranges))}
	for _, r := range ranges {
		report, held := reports[r.Owner.Store]
		switch last := report.Commits[r.ID]; {
		case !held:
			res.uncovered = append(res.uncovered, r)
		case report.Process != r.Owner.Process: // the owner has exited
		case last.Segment < r.Open.ID: // the owner has yet to start the segment
			res.ends[r.Open.ID] = r.Open.Base
		case last.Segment == r.Open.ID:
			res.ends[r.Open.ID] = last.End
		default:
			res.sealed = append(res.sealed, r)
		}
	}
	return res
}
