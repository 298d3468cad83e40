package leader

import (
	"cmp"
	"time"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// This file decides on the compaction of a range whose disks are full. The usual rule, that each copied byte must free another,
// does not apply then, because no write succeeds until some space is freed.

const (
	// MinDeadBytesWhenFull is the least garbage for which a range is compacted on a full disk.
	MinDeadBytesWhenFull = 1 << 20
	// copyOverhead is about how many bytes a copy adds to a record, for the original's location and time.
	copyOverhead = 16
	// minCopyMargin is the least space that deletes leave beyond a copy's size. It covers batch headers and partly used disk blocks,
	// which do not shrink with the copy.
	minCopyMargin = 32 << 10
	// trimDelay is the time within which a compacted segment's space normally returns. Until then the next copy may not fit.
	trimDelay = 3 * time.Second
)

// spacePass describes the last compaction of the whole log on a full disk. The estimate of a log's garbage includes the overhead
// of its live records, which no compaction removes. Another pass is therefore due only once there is new garbage.
type spacePass struct {
	// through is where the pass ends, or zero if there was none.
	through keyindex.Place
	// live is the size of the live records when the pass began, and written the size of the clients' batches since then.
	live, written uint64
}

// nextCopyBytes returns the space that compaction needs before it can delete the next segment with live records.
func (r *Leader) nextCopyBytes() int64 {
	if r.keys == nil {
		return 0
	}
	all := r.keys.Extents()
	for i := range all {
		if e := &all[i]; e.Keys > 0 {
			return copyBytes(e)
		}
	}
	return 0
}

// copyBytes returns the size of a copy of a segment's live records.
func copyBytes(e *keyindex.Extent) int64 { return int64(min(e.Live, e.Bytes) + copyOverhead*e.Keys) }

// peakCopyBytes returns the most space that compacting the whole log needs at any moment.
func (r *Leader) peakCopyBytes() (peak int64) {
	all, used := r.keys.Extents(), int64(0)
	for i := range all {
		used += copyBytes(&all[i])
		peak = max(peak, used)
		used -= int64(all[i].Bytes)
	}
	return peak
}

// starvesCompaction reports whether a batch of tombstones must wait, because it would take the space with which compaction can
// free what has been deleted so far. Otherwise deleting many keys at once could use up the reserve and leave no way to regain it.
// If compaction cannot proceed anyway, only more deletes can help, so they do not wait.
func (r *Leader) starvesCompaction(bytes int64) bool {
	d := r.cfg.Disk
	if !r.isDiskFull() || r.keys == nil || !r.cfg.Env.Topic().Type.Compacts() || d.PutPriority() == batch.Freeing {
		return false
	}
	peak := r.peakCopyBytes()
	if r.disk.urgentDead = 0; d.Check(batch.Compacting, peak+max(peak/4, minCopyMargin)+bytes) == nil {
		return false
	}
	r.disk.urgentDead = uint64(peak/8 + 1) // compact before half of the margin is gone
	if d.Check(batch.Compacting, r.nextCopyBytes()) == nil {
		r.noteCopyFits()
	}
	return r.mustCompactForSpace() && r.cfg.Env.Elapsed() < r.disk.expectCopiesUntil
}

// noteCopyFits records that compaction has the space for its next step.
func (r *Leader) noteCopyFits() {
	r.disk.expectCopiesUntil = r.cfg.Env.Elapsed().Add(trimDelay)
}

// isDiskFull reports whether the range rejects ordinary appends for lack of space.
func (r *Leader) isDiskFull() bool {
	return r.cfg.Disk != nil && r.cfg.Disk.Check(batch.Ordinary, 0) != nil
}

// mustCompactForSpace reports whether the disks are full and the range has enough garbage to make a difference.
func (r *Leader) mustCompactForSpace() bool {
	if !r.isDiskFull() || r.keys == nil || !r.cfg.Env.Topic().Type.Compacts() {
		return false
	}
	u, last := r.keys.Usage(), &r.disk.pass
	least := r.deadBytesWhenFull(u.Live)
	return u.Dead()-min(u.Dead(), u.emptied) >= least &&
		(last.through == keyindex.Place{} || r.isPassUnfinished() || last.written+last.live >= u.Live+least)
}

// isPassUnfinished reports whether a segment that the last pass covers has yet to be compacted.
func (r *Leader) isPassUnfinished() bool {
	all, end := r.keys.Extents(), r.disk.pass.through
	for i := range all {
		if e := &all[i]; !e.Emptied {
			return e.Range < end.Range || e.Range == end.Range && e.Base < end.Offset
		}
	}
	return false
}

// deadBytesWhenFull returns the garbage for which a full disk makes it worthwhile to copy the given live bytes.
func (r *Leader) deadBytesWhenFull(live uint64) uint64 {
	least := cmp.Or(r.disk.urgentDead, max(live/8, MinDeadBytesWhenFull))
	return min(least, compactionThreshold(r.cfg.Env.Topic())) + r.snapshotAllowance()
}
