package leader

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// snapshot tracks the producer snapshots in the open segment. One is written at the start of the segment and
// more at intervals, so that a new leader has little to replay.
type snapshot struct {
	// The written flag is set if the open segment contains a snapshot of the producer state. The end field is
	// then the offset after that snapshot. The next field is the segment size in bytes at which another
	// snapshot is due.
	written bool
	end     ident.Offset
	next    uint64
	// bytes is the total size of the snapshots in the segment.
	bytes uint64
	// last is the size of the newest snapshot.
	last uint64
}

// These constants control how often the producer state is written to the log. A new snapshot is due once the
// log has grown by snapshotRatio times the size of the last one, which limits the disk space that snapshots
// take. It is due at the latest after maxSnapshotInterval, because a new leader replays everything after the
// last snapshot and must be ready within a second, even with a full table of message IDs.
const (
	snapshotRatio       = 16
	maxSnapshotInterval = 96 << 20
)

func (s *snapshot) due(tail *quorum.Tail) bool { return !s.written || tail.Bytes >= s.next }

// writeSnapshot appends a snapshot of the producer state at the given log time, and schedules the next one.
func (r *Leader) writeSnapshot(at ident.Timestamp) error {
	before := r.log.Tail().Bytes
	r.snapshot.written = false
	if !r.producers.Empty() && !r.breaks(ruleSnapshot) {
		if err := r.writeProducers(at); err != nil {
			return err
		}
	}
	now := r.log.Tail().Bytes
	s := &r.snapshot
	s.written, s.end = true, r.end
	s.last = now - before
	s.bytes += s.last
	s.next = now + max(uint64(r.cfg.SnapshotBytes), min(snapshotRatio*s.last, maxSnapshotInterval))
	return nil
}

// writeProducers writes the state of producers and message IDs as control batches.
func (r *Leader) writeProducers(at ident.Timestamp) error {
	r.updatePolicy()
	r.producers.Expire(at)
	for records := range r.producers.Checkpoint(at) {
		if err := r.appendControl(at, pending{}, records...); err != nil {
			return err
		}
	}
	return nil
}

// snapshotAllowance returns how many bytes to add to the thresholds for rolling a segment and for compacting,
// when the producer snapshot is large. Every new segment starts with that snapshot, and compaction counts it as
// garbage. Without the allowance, a snapshot larger than a threshold would cause endless rolls.
func (r *Leader) snapshotAllowance() uint64 {
	if r.snapshot.last < catalog.MinSegmentBytes {
		return 0
	}
	return 2 * r.snapshot.last
}

// EnsureSnapshot writes the open segment's first snapshot, if it has none. That can fail, as on a full disk. The next append then tries
// again, but an idle range has none, so whoever waits for HasSnapshot must call this too.
func (r *Leader) EnsureSnapshot() {
	if r.open && !r.snapshot.written {
		_ = r.writeSnapshot(r.LogTime())
	}
}

// HasSnapshot reports whether the open segment has a committed producer snapshot, so that recovering the
// producers needs no earlier segment.
func (r *Leader) HasSnapshot() bool {
	_, tail, serving := r.log.Committed()
	return serving && r.open && r.snapshot.written && tail.End >= r.snapshot.end
}
