package leader

import (
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/quorum"
)

// snapshot is what the range knows of producers, as it stands in the open segment: at the head,
// and again now and then, so that a new leader has little to read.
type snapshot struct {
	// written: it stands there, up to end. It is to stand there again when the segment has next
	// bytes.
	written bool
	end     ident.Offset
	next    uint64
	// bytes is what all snapshots take in the segment, beside what users wrote.
	bytes uint64
	// last is the size of the newest snapshot.
	last uint64
}

// A snapshot is written again once the log has grown by snapshotRatio times its size, which bounds its
// share of the disk. maxSnapshotInterval takes precedence: a new leader replays everything after the
// last snapshot, and must be ready within a second even with a full table of message IDs.
const (
	snapshotRatio       = 16
	maxSnapshotInterval = 96 << 20
)

func (s *snapshot) due(tail *quorum.Tail) bool { return !s.written || tail.Bytes >= s.next }

// writeSnapshot writes what the range knows of producers into the log, at log time at.
func (r *Range) writeSnapshot(at ident.Timestamp) error {
	before := r.log.Tail().Bytes
	r.snapshot.written = false
	if r.producers.Len()+r.producers.Messages() > 0 && !r.breaks(ruleSnapshot) {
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
func (r *Range) writeProducers(at ident.Timestamp) error {
	r.updatePolicy()
	r.producers.Expire(at)
	for records := range r.producers.Checkpoint(at) {
		if err := r.control(at, pending{}, records...); err != nil {
			return err
		}
	}
	return nil
}

// snapshotAllowance returns the bytes by which a large snapshot raises the thresholds for rolling a
// segment and for compacting. Each roll writes the snapshot again, and compaction counts it as garbage,
// so without the allowance a snapshot larger than a threshold would trigger the next roll by itself.
func (r *Range) snapshotAllowance() uint64 {
	if r.snapshot.last < minRollBytes {
		return 0
	}
	return 2 * r.snapshot.last
}

// HasSnapshot says whether the open segment has all that the range knows of producers, so
// that nobody needs what is before it for that.
func (r *Range) HasSnapshot() bool {
	_, tail, serving := r.log.Committed()
	return serving && r.open && r.snapshot.written && tail.End >= r.snapshot.end
}
