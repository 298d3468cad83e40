package leader

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// This file decides how a cache or counter erases obsolete records, however little space they take.
//
// A log is trimmed only from its start, so erasing a record copies all live records before it. An erasure therefore
// ends with the last segment that has a record which was obsolete at its cutoff. All records that it copies are about as old
// as the cutoff or older, so a cutoff that is always some hours in the past copies a record at most once in that time.

// erasureStepBytes is about how much of the log one compaction of an erasure covers, so that the compactions of other ranges
// can run in between.
const erasureStepBytes = 256 << 20

// ErasureAction is the next action of an erasure.
type ErasureAction uint8

const (
	// ErasureDone means that the log has no record that was obsolete at the cutoff.
	ErasureDone ErasureAction = iota
	// ErasureHeld means that compact-after or a reader holds all such records that are left.
	ErasureHeld
	// ErasureTick means that the log's clock must pass the cutoff, or compaction would copy expired records.
	ErasureTick
	// ErasureRoll means that the open segment must be sealed.
	ErasureRoll
	// ErasureCompact means that the segments up to ErasurePlan.Through must be compacted.
	ErasureCompact
	// ErasureTrim means that the segments are compacted, and the range's upkeep is about to trim them.
	ErasureTrim
)

// ErasurePlan is the next action of an erasure with its extent.
type ErasurePlan struct {
	Do      ErasureAction
	Through keyindex.Place
}

// PlanErasure returns the next action that removes the records which were obsolete at the given cluster time. The range
// must be serving, and have a key index.
func (r *Leader) PlanErasure(cutoff ident.Timestamp, holds Holds) ErasurePlan {
	cutoff += max(r.LogTime()-r.cfg.Env.Now(), 0)
	r.keys.Forget(r.cfg.Env.Topic())
	all := r.keys.Extents()
	released := r.released(all, holds)
	due := released[:dueSegments(released, cutoff)]
	switch n := dueSegments(all, cutoff); {
	case n == 0:
		return ErasurePlan{Do: ErasureDone}
	case n == len(all):
		return ErasurePlan{Do: ErasureRoll} // even if it is held, since compact-after counts from a segment's last record
	case len(due) == 0:
		return ErasurePlan{Do: ErasureHeld}
	}
	plan, bytes := ErasurePlan{Do: ErasureTrim}, uint64(0)
	for i := 0; i < len(due) && bytes < erasureStepBytes; i++ {
		if e := &due[i]; !e.Emptied {
			plan, bytes = ErasurePlan{ErasureCompact, keyindex.Place{Range: e.Range, Offset: e.End}}, bytes+e.Bytes
		}
	}
	if plan.Do == ErasureCompact && r.keys.Clock() < min(cutoff, r.keys.LastExpiry()) {
		return ErasurePlan{Do: ErasureTick}
	}
	return plan
}

// dueSegments returns the length of the shortest prefix of the segments that has all records which were obsolete at the cutoff.
func dueSegments(segments []keyindex.Extent, cutoff ident.Timestamp) int {
	for i := range slices.Backward(segments) {
		if segments[i].ObsoleteBy(cutoff) {
			return i + 1
		}
	}
	return 0
}

// FirstObsolete returns the earliest log time at which a record of a range without a leader was or will be obsolete, or
// zero if there is none. It replays the log, with the open segment up to the given offset.
func (x *Recovery) FirstObsolete(openEnd ident.Offset) (first ident.Timestamp, err error) {
	index, err := x.Keys(nil)
	if err != nil {
		return 0, err
	}
	cr, open := x.Range, x.Range.Open
	if err := index.BeginExtent(keyindex.Extent{Range: cr.ID, KeyRange: cr.KeyRange, Epoch: open.Epoch, Base: open.Base}); err != nil {
		return 0, err
	}
	for list, err := range x.Log.Read(cr, open, open.Base, openEnd) {
		for i := 0; err == nil && i < len(list); i++ {
			err = index.Read(list[i])
		}
		if err != nil {
			return 0, err
		}
	}
	for _, e := range index.Extents() {
		if e.Obsolete != 0 && (first == 0 || e.Obsolete < first) {
			first = e.Obsolete
		}
	}
	return first, nil
}
