package queue

import (
	"encoding/binary"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Origin identifies one change of a key in a cache or counter. It is the same for the change's record and for every copy
// that compaction makes of it, so it finds an open record after its location has been trimmed. Zero means unknown.
type Origin uint64

// OriginOf returns the origin of the change that gave a key the given version.
func OriginOf(key []byte, v keyindex.Version) Origin {
	var b [24]byte
	binary.LittleEndian.PutUint64(b[:], xxh3.Hash(key))
	binary.LittleEndian.PutUint64(b[8:], uint64(v.Epoch))
	binary.LittleEndian.PutUint64(b[16:], uint64(v.Offset))
	return Origin(max(xxh3.Hash(b[:]), 1))
}

// Origin returns the origin of the open record at p, or zero.
func (s *State) Origin(p keyindex.Place) Origin {
	if r := s.records[p]; r != nil {
		return r.origin
	}
	return 0
}

// ForgetOrigin records that the log has no copy of the open record at p, so that it is not searched for again.
func (s *State) ForgetOrigin(p keyindex.Place) {
	if r := s.records[p]; r != nil {
		r.origin = 0
	}
}

// redrivenBefore is a due time in 1970. No delayed record has an earlier one, because only records that are due in the
// future are stored.
const redrivenBefore ident.Timestamp = 1 << 44

// RedrivenDue returns the due time for the key of a dead letter that returns to its queue. died comes from TimeOfDeath.
func RedrivenDue(died ident.Timestamp) ident.Timestamp { return 1 + died%(redrivenBefore-1) }

// TimeOfDeath returns the time for the dead letter of the record at p. That is now, unless the clock has not moved since the
// record's last death: a redrive would then write a key that is about to be deleted.
func (s *State) TimeOfDeath(now ident.Timestamp, p keyindex.Place) ident.Timestamp {
	for s.Due(p) == RedrivenDue(now) || slices.Contains(s.Schedule.Superseded, KeyedCopy{Place: p, Due: RedrivenDue(now)}) {
		now++
	}
	return now
}

// IsRedriven reports whether a due time is a result of RedrivenDue.
func IsRedriven(due ident.Timestamp) bool { return due > 0 && due < redrivenBefore }

// TagOfJob returns the ScheduleTag of the shard that SlotOfJob selects.
func (s *State) TagOfJob(p keyindex.Place, key uint64) uint32 {
	if !s.IsSharded() {
		return 0
	}
	return uint32(s.SlotOfJob(p, key).Part(s.Of)) + 1
}

// DeadRedriven records that a dead letter has become a redriven record with the given ScheduleTag.
func (s *State) DeadRedriven(tag uint32) {
	if s.DeadSettled(1); tag == s.ScheduleTag() {
		s.Scheduled++
	}
}
