package leader

import (
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// Disk is a Leader's view of the disks that store its range. None of its methods may block.
type Disk interface {
	// Check returns a disk_full error if the disks would reject an append of this priority and size.
	Check(p batch.Priority, bytes int64) error
	// Stalled reports whether full disks keep the open segment from committing ordinary appends.
	Stalled() bool
	// PutPriority returns the priority of writes that store a value under a key. It is batch.Ordinary unless the topic is
	// internal.
	PutPriority() batch.Priority
	// SegmentBytes returns the size limit for a new segment, which keeps it small enough to be freed on a full disk.
	SegmentBytes() uint64
}

// diskState is what a Leader tracks in case the disks fill up.
type diskState struct {
	// segmentBytes is a limit on the size of the open segment, or 0.
	segmentBytes uint64
	// mayStall is set once the open segment has a batch that a full disk may reject while it accepts deletions.
	mayStall bool
	// urgentDead is the garbage that starts a compaction while deletes leave barely enough of the reserve for it, or else 0.
	urgentDead uint64
	// expectCopiesUntil is the time after which compaction counts as unable to proceed.
	expectCopiesUntil quorum.Instant
	pass              spacePass
}

// limitSegment returns the size at which the open segment is rolled, given the size that the topic's settings ask for.
func (d *diskState) limitSegment(size uint64) uint64 {
	if d.segmentBytes == 0 {
		return size
	}
	return min(size, d.segmentBytes)
}
