package catalog

import (
	"encoding/binary"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

// A backup does not know what its cluster issued afterwards, nor how often it has been restored. A restored cluster
// therefore continues all counters after a jump, which has a fixed part that clears the original cluster and a random
// part that separates it from other restores. The jump does not depend on a clock, which may be wrong after a disaster.
// See decision 064.
const (
	// MinRestoreEpochs is the least number of epochs that a restore skips. No number of failovers comes close, so two
	// epochs of a range that are this far apart belong to different clusters.
	MinRestoreEpochs = 1 << 38
	// randomEpochs is the size of the window from which the rest of the jump is drawn.
	randomEpochs = 1 << 40
	// maxRestoredEpoch leaves room for the offsets of a forked Durable Stream, which add up to 65 epochs. It is reached
	// after about 87,000 restores in a row.
	maxRestoredEpoch = 1 << 56
	// segmentJumpDivisor derives the jump of segment IDs from the jump of epochs.
	segmentJumpDivisor = 1 << 8

	// skippedSessions is the least number of producer sessions that a restore skips. The random part is smaller if the
	// clock is plausible, so that a later restore still issues higher numbers.
	skippedSessions            = 1 << 20
	randomSessions             = 1 << 19
	randomSessionsWithoutClock = 1 << 40
)

// EpochJump returns the number of epochs that a restored cluster or topic skips, given a random ID.
func EpochJump(random ident.Incarnation) ident.Epoch {
	return MinRestoreEpochs + ident.Epoch(binary.LittleEndian.Uint64(random[:])%randomEpochs)
}

// Restore describes one restore of a backup.
type Restore struct {
	// Taken is the time of the backup, and Now is the time of the restore.
	Taken, Now ident.Timestamp
	// Random must be drawn anew for each restore.
	Random ident.Incarnation
	// Lossless is set if the backup has every write that its cluster has acknowledged. The Timeline then stays.
	Lossless bool
}

// SkipIssuedIDs moves the epochs, range IDs, segment IDs and producer sessions of a backup's catalog past those that
// the original cluster or another restore may have issued. All open segments must be empty, which the End method
// ensures. It returns limit_reached if the epochs are exhausted.
func (s *State) SkipIssuedIDs(r Restore) error {
	jump := EpochJump(r.Random)
	epoch := s.highestEpoch() + jump
	if epoch > maxRestoredEpoch {
		return status.NewPermanent(status.LimitReached,
			"the backup descends from so many restores that its leader epochs are exhausted: start an empty cluster, "+
				"and restore the topics into it with `quire backup restore` without --data")
	}
	if !r.Lossless {
		s.forkTimeline(r.Random)
	}
	// New topics derive their first epoch from their range ID. Leave 65,536 epochs to the restored topics.
	s.nextRange = ident.RangeID(epoch/(firstEpoch(1)-1)) + 2
	s.nextSegment += ident.SegmentID(jump / segmentJumpDivisor)
	for _, t := range slices.Clone(s.ordered) {
		next := *t
		next.Sessions, next.Ranges = r.sessionsOf(t), slices.Clone(t.Ranges)
		for i, old := range t.Ranges {
			if old.Sealed() {
				continue
			}
			active, open := *old, *old.Open
			active.Epoch, active.Open = epoch, &open
			open.ID, open.Epoch = s.nextSegment, epoch
			s.nextSegment++
			next.Ranges[i] = &active
		}
		s.put(&next)
	}
	return nil
}

// RestoredRecords returns the number of user records that an active range had when it was last restored. If all the segments
// from that time are gone, it returns the number of records before the remaining ones.
func (r *Range) RestoredRecords() uint64 {
	next := r.Open
	for i := range slices.Backward(r.Segments) {
		if next.Epoch >= r.Segments[i].Epoch+MinRestoreEpochs {
			break
		}
		next = &r.Segments[i].OpenSegment
	}
	return next.UserBefore
}

// highestEpoch returns an upper bound of the epochs of all topics, including the deleted ones.
func (s *State) highestEpoch() ident.Epoch {
	highest := firstEpoch(s.nextRange)
	for _, t := range s.ordered {
		for _, r := range t.Ranges {
			highest = max(highest, r.Epoch)
		}
	}
	return highest
}

// sessionsOf returns the session counter of a restored topic. If a number were issued twice, the second producer's
// records would be acknowledged as duplicates of the first one's.
//
// Unlike an epoch, a session should also be higher than those of earlier restores, or a producer that outlived one would
// fence its own successor. The counter therefore advances by one for each microsecond since the topic's creation, which
// is faster than a topic opens sessions.
func (r *Restore) sessionsOf(t *Topic) uint64 {
	atBackup := max(t.Sessions, uint64(max(r.Taken-t.Created, 0)))
	random := binary.LittleEndian.Uint64(r.Random[8:])
	if r.Now < r.Taken {
		return atBackup + skippedSessions + random%randomSessionsWithoutClock
	}
	return atBackup + uint64(r.Now-r.Taken) + skippedSessions + random%randomSessions
}
