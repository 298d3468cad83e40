package queue

import (
	"cmp"
	"encoding/binary"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
)

// maxStoredAge limits a stored age, so that it fits a Duration.
const maxStoredAge = 100 * 365 * 24 * time.Hour

// clusterTime converts a time on the queue's clock.
func (m moment) clusterTime(at time.Duration) ident.Timestamp { return m.day.Add(at - m.now) }

// markDue notes the time on the queue's clock from which r's age counts, where neither the log nor a run has it.
func (s *State) markDue(r *record, at time.Duration) { r.dueAt, s.hasDueTimes = cmp.Or(at, -1), true }

// appendDueTimes appends the section with the field dueAt.
func appendDueTimes(b []byte, s *State, at moment) []byte {
	if !s.hasDueTimes {
		return b
	}
	s.hasDueTimes = false
	for r, skipped := s.first, uint64(0); r != nil; r = r.next {
		s.hasDueTimes = s.hasDueTimes || r.dueAt != 0
		if r.dueAt == 0 || r.phase == delayed { // the end of the delay will replace it
			skipped++
			continue
		}
		age := min(max(at.now-r.dueAt, 0), maxStoredAge)
		b, skipped = binary.AppendUvarint(binary.AppendUvarint(b, skipped), uint64(age.Milliseconds())), 0
	}
	return b
}

func loadDueTimes(in *varint.Scanner, s *State, at moment) {
	storedAt := at.now - min(at.day.Sub(s.StoredAt), maxStoredAge)
	for r := s.first; len(in.Rest) > 0; r = r.next {
		for skip := in.Uvarint(); skip > 0 && r != nil; skip-- {
			r = r.next
		}
		age := in.Uvarint()
		if in.Bad || r == nil || age > uint64(maxStoredAge.Milliseconds()) {
			in.Bad = true
			return
		}
		s.markDue(r, storedAt-time.Duration(age)*time.Millisecond)
	}
}
