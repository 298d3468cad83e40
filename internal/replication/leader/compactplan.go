package leader

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// This file decides when a cache or counter is compacted, and how far.
//
// Compaction touches only released segments: the oldest ones, up to the first that the topic's compact-after setting
// or a reader holds. Holding back the copying, and not only the trimming, means that a live record is copied only if
// that frees space, however long the hold lasts. Keys leave the index independently of this; see PlanPurge.

const (
	// earlyRollShare limits the number of segments in a log that keeps its garbage for a while. The open segment is rolled
	// for the sake of a later compaction only once it holds at least 1/earlyRollShare of the log.
	earlyRollShare = 8
	// shortLifetime is the remaining lifetime up to which values count as garbage when deciding on such a roll.
	shortLifetime = time.Minute
)

// Upkeep is the next maintenance action for the log of a cache or counter.
type Upkeep uint8

const (
	// NoUpkeep means that there is nothing to do.
	NoUpkeep Upkeep = iota
	// SweepKeys means that the index still has keys that were trimmed, or that belong to another range since a
	// split.
	SweepKeys
	// Wait means that the log has garbage that is being kept for readers.
	Wait
	// Compact means that segments are worth compacting, or can be deleted.
	Compact
	// Roll means that the open segment must be sealed, so that its garbage can be reclaimed.
	Roll
)

// Holds maps a range to the first offset of its log that groups or queues still need.
type Holds map[ident.RangeID]ident.Offset

// Keeps reports whether readers need a segment of the given range that ends at the given offset.
func (h Holds) Keeps(id ident.RangeID, end ident.Offset) bool {
	from, held := h[id]
	return held && end > from
}

// Plan is the next maintenance action with its extent.
type Plan struct {
	Do Upkeep
	// Through is the end of the last segment that is worth compacting.
	Through keyindex.Place
	// Backlog is the amount by which the garbage in released segments exceeds what triggers a compaction.
	Backlog uint64
}

// PlanUpkeep returns the next maintenance action for the range's log. It also removes a few obsolete keys from the
// index.
func (r *Leader) PlanUpkeep(t *catalog.Topic, holds Holds) Plan {
	if r.keys == nil || !r.open {
		return Plan{}
	}
	r.keys.Forget(t)
	unswept := r.keys.Sweep(sweepLeaves)
	p := r.planCompaction(t, holds)
	if unswept {
		p.Do = SweepKeys
	}
	return p
}

func (r *Leader) planCompaction(t *catalog.Topic, holds Holds) (p Plan) {
	all, now := r.keys.Extents(), r.keys.Usage()
	if len(all) == 0 {
		return p
	}
	if p, ok := r.planForSpace(holds); ok {
		return p
	}
	least := compactionThreshold(t) + r.snapshotAllowance()
	dead := now.Dead() - min(now.Dead(), now.emptied)
	wasteful := dead >= least && dead > now.Live

	released := r.released(all, holds)
	openReleased := len(released) == len(all)
	sealed := released[:min(len(released), len(all)-1)]
	best := mostGarbage(sealed)
	worthwhile := best.dead > best.live && (wasteful && (openReleased || best.dead >= least) || best.live == 0 && best.dead >= least)
	if worthwhile {
		p.Through, p.Backlog = best.end, best.dead-min(best.dead, max(now.Live, least))
	} else {
		p.Through, worthwhile = r.fragmentsEnd(sealed)
	}

	open, earlyRoll := &all[len(all)-1], max(least, now.All/earlyRollShare)
	doomed := now.OpenDead()
	if open.Expiring.Keys > 0 && open.Expiring.Last.Sub(r.LogTime()) <= shortLifetime {
		doomed += open.Expiring.Bytes
	}
	switch trimmable := r.keys.Trimmable(); {
	case wasteful && openReleased && (now.OpenDead() >= least || !worthwhile),
		doomed >= earlyRoll && (wasteful || doomed-now.OpenDead() >= least):
		p.Do = Roll
	case worthwhile, len(r.pastGrace(r.released(trimmable, holds))) > 0:
		p.Do = Compact
	case wasteful, len(trimmable) > 0:
		p.Do = Wait
	}
	return p
}

// compactionThreshold returns the minimum number of dead bytes for which a range of t is compacted.
func compactionThreshold(t *catalog.Topic) uint64 { return min(t.Settings.SegmentBytes, MinDeadBytes) }

// released returns those of the given segments, from the oldest on, that neither compact-after nor a reader holds.
func (r *Leader) released(oldest []keyindex.Extent, holds Holds) []keyindex.Extent {
	now, after := r.LogTime(), r.cfg.Env.Topic().Settings.CompactAfter
	for i := range oldest {
		if e := &oldest[i]; after > 0 && now.Sub(e.LastTime) < after || holds.Keeps(e.Range, e.End) {
			return oldest[:i]
		}
	}
	return oldest
}

// logPrefix is the start of a log, up to a segment's end, with the bytes that compacting it would free and copy.
type logPrefix struct {
	end        keyindex.Place
	dead, live uint64
}

// mostGarbage returns the prefix of the segments in which the dead bytes exceed the live ones by the most. Segments that
// were compacted already do not count.
func mostGarbage(segments []keyindex.Extent) (best logPrefix) {
	var sum logPrefix
	for i := range segments {
		e := &segments[i]
		if e.Emptied {
			continue
		}
		live := min(e.Live, e.Bytes)
		sum = logPrefix{keyindex.Place{Range: e.Range, Offset: e.End}, sum.dead + e.Bytes - live, sum.live + live}
		if sum.dead+best.live > best.dead+sum.live {
			best = sum
		}
	}
	return best
}
