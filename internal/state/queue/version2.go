package queue

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/varint"
)

// maxStoredReasonBytes limits the total size of the dead-letter reasons in a stored state. A reason that does
// not fit is lost if the broker crashes before writing the dead letter.
const maxStoredReasonBytes = 64 << 10

// deferredInexactBit is set in the stored count of records that were left in the log as backlog, if that count
// may be too low.
const deferredInexactBit = 1 << 63

// appendV2 appends the fields added in format version 2.
func (s *State) appendV2(b []byte, marks []uint64) []byte {
	b = binary.AppendUvarint(b, uint64(s.Backoff/time.Millisecond))
	left := s.deferred &^ deferredInexactBit
	if s.deferredInexact {
		left |= deferredInexactBit
	}
	b = binary.AppendUvarint(b, left)
	reasons, of := s.reasonsToStore()
	b = binary.AppendUvarint(b, uint64(len(reasons)))
	for _, reason := range reasons {
		b = append(binary.AppendUvarint(b, uint64(len(reason))), reason...)
	}
	for _, i := range of {
		b = binary.AppendUvarint(b, uint64(i))
	}
	b = binary.AppendUvarint(b, uint64(len(marks)))
	for _, m := range marks {
		b = binary.LittleEndian.AppendUint64(b, m)
	}
	return b
}

// reasonsToStore returns the distinct dead-letter reasons and, for each record that is waiting to be
// dead-lettered, the 1-based index of its reason, or 0 for none.
func (s *State) reasonsToStore() (reasons []string, of []int) {
	if len(s.reasons) == 0 {
		return nil, nil
	}
	bytes := 0
	for r := s.first; r != nil; r = r.next {
		if r.phase != dying {
			continue
		}
		reason := s.reasons[r.place]
		i := slices.Index(reasons, reason) + 1
		if i == 0 && reason != "" && bytes+len(reason) <= maxStoredReasonBytes {
			reasons = append(reasons, reason)
			i, bytes = len(reasons), bytes+len(reason)
		}
		of = append(of, i)
	}
	return reasons, of
}

// loadBackoffAndBacklog decodes the first two fields written by appendV2.
func (s *State) loadBackoffAndBacklog(in *varint.Scanner) {
	s.Backoff = time.Duration(min(in.Uvarint(), uint64(MaxBackoff/time.Millisecond))) * time.Millisecond
	left := in.Uvarint()
	s.deferred, s.deferredInexact = left&^deferredInexactBit, left&deferredInexactBit != 0
}

// loadV2 decodes the fields written by appendV2.
func (s *State) loadV2(in *varint.Scanner, now time.Duration) {
	s.loadBackoffAndBacklog(in)
	reasons := make([]string, min(in.Uvarint(), maxStoredReasonBytes))
	for i := range reasons {
		reasons[i] = string(in.Take(in.Uvarint()))
	}
	for r := s.first; r != nil && len(reasons) > 0; r = r.next {
		if r.phase != dying {
			continue
		}
		switch i := in.Uvarint(); {
		case i > uint64(len(reasons)):
			in.Bad = true
		case i > 0:
			s.reasons[r.place] = reasons[i-1]
		}
	}
	n := in.Uvarint()
	if n > maxStoredAcks {
		in.Bad = true
		return
	}
	for marks := in.Take(8 * n); len(marks) > 0; marks = marks[8:] {
		s.acks.add(binary.LittleEndian.Uint64(marks))
	}
	s.acks.youngSince, s.acks.stored = now, int(n) // include the loaded acks in the next write too
}
