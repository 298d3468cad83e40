package leader

import (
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
			return int64(min(e.Live, e.Bytes) + copyOverhead*e.Keys)
		}
	}
	return 0
}

// starvesCompaction reports whether a batch of tombstones would take the space with which compaction can free what has been
// deleted so far. Without this check, deleting many keys at once could use up the reserve and leave no way to regain it.
func (r *Leader) starvesCompaction(bytes int64) bool {
	d := r.cfg.Disk
	if !r.mustCompactForSpace() || d.PutPriority() == batch.Freeing {
		return false
	}
	need := r.nextCopyBytes()
	return d.Check(batch.Compacting, need+need/8+bytes) != nil && d.Check(batch.Compacting, need) == nil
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
	return min(max(live/8, MinDeadBytesWhenFull), compactionThreshold(r.cfg.Env.Topic())) + r.snapshotAllowance()
}
