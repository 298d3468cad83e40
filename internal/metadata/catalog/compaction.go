package catalog

import (
	"cmp"
	"fmt"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

const (
	defaultCompactPercent = 50
	// defaultCompactWithin leaves time to erase a deleted value from all disks within a day.
	defaultCompactWithin = 16 * time.Hour
	defaultTombstoneAge  = day
)

// CompactTuning holds the settings of a partition's compaction that differ from their defaults. Read them with the methods of Settings.
type CompactTuning struct {
	Percent              uint8
	Within, TombstoneAge time.Duration
}

// CompactPercent returns the share of new bytes at which a partition is compacted.
func (s Settings) CompactPercent() int { return int(cmp.Or(s.Tuning.Percent, defaultCompactPercent)) }

// CompactWithin returns the age of a new record at which its partition is compacted.
func (s Settings) CompactWithin() time.Duration { return cmp.Or(s.Tuning.Within, defaultCompactWithin) }

// TombstoneAge returns how long a tombstone outlives the values of its key.
func (s Settings) TombstoneAge() time.Duration {
	return cmp.Or(s.Tuning.TombstoneAge, defaultTombstoneAge)
}

func (s Settings) usesCompaction() bool { return s.Compact || s.Tuning != CompactTuning{} }

// Compaction is the progress of a partition's compaction. Its offsets are Kafka offsets.
type Compaction struct {
	// Clean is the offset below which no record supersedes another, and Tombstones is set if there may be tombstones below it.
	Clean      uint64
	Tombstones bool
	// Horizon is an earlier value of Clean, or 0. Since HorizonTime, no node has had a record that one below it supersedes.
	Horizon     uint64
	HorizonTime ident.Timestamp
}

// Compacted returns the progress of the compaction of the partition whose active range is r.
func (r *Range) Compacted() Compaction {
	if r.Compaction == nil {
		return Compaction{}
	}
	return *r.Compaction
}

// NoteCompaction changes the progress of the partition whose active range is Range, if that still equals Before. After is the idempotency
// token.
type NoteCompaction struct {
	Topic         ident.TopicID
	Range         ident.RangeID
	Before, After Compaction
}

func (c NoteCompaction) apply(s *State) (Result, error) {
	t, r, err := s.findOpen(c.Topic, c.Range)
	switch {
	case err != nil:
		return Result{}, err
	case !t.Partitioned() || c.After.Clean < c.Before.Clean || c.After.Horizon > c.After.Clean || c.After.Clean > r.KafkaOffset(r.Open.UserBefore):
		return Result{}, fmt.Errorf("%w: the compaction of range %v cannot go from %+v to %+v", ErrMalformed, r.ID, c.Before, c.After)
	case r.Compacted() == c.After:
		return Result{Repeated: true, Topic: t}, nil
	case r.Compacted() != c.Before:
		return Result{}, fmt.Errorf("%w: the compaction of range %v is at %+v, expected %+v", ErrConflict, r.ID, r.Compacted(), c.Before)
	}
	next := *r
	next.Compaction = &c.After
	return Result{Topic: s.putRange(t, &next)}, nil
}
