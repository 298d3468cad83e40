package queue

import (
	"encoding/binary"

	"github.com/quirelog/quire/internal/base/varint"
)

// markField is a bit field of record.marks. It holds a count that stops at its maximum.
type markField struct{ shift, max uint32 }

var (
	// suspectMark is 1 while the record is a suspect, and finalMark while its lease is a final trial.
	suspectMark = markField{0, 1}
	finalMark   = markField{1, 1}
	// crashCount counts the record's leases that have expired together with others, and excusedCount the attempts that
	// no longer count, because the record has since survived a trial.
	crashCount   = markField{2, 1<<6 - 1}
	excusedCount = markField{8, 1<<8 - 1}
	// conflictCount counts the record's transactions whose condition has failed.
	conflictCount = markField{16, 1<<16 - 1}
)

func (f markField) of(r *record) uint32 { return r.marks >> f.shift & f.max }

func (f markField) set(r *record, n uint32) {
	r.marks = r.marks&^(f.max<<f.shift) | min(n, f.max)<<f.shift
}

func (f markField) add(r *record, n uint32) { f.set(r, f.of(r)+n) }

func (r *record) isSuspect() bool { return suspectMark.of(r) > 0 }

// usedAttempts returns the number of deliveries that count towards Settings.MaxAttempts.
func (r *record) usedAttempts() uint32 {
	return r.attempts - min(excusedCount.of(r)+conflictCount.of(r), r.attempts)
}

// appendMarks encodes the marks of the open records.
func appendMarks(b []byte, s *State, _ moment) []byte {
	if s.suspects.unstored = false; !s.hasMarks {
		return b
	}
	start, skipped := len(b), uint64(0)
	for r := s.first; r != nil; r = r.next {
		if r.marks == 0 {
			skipped++
			continue
		}
		b, skipped = binary.AppendUvarint(binary.AppendUvarint(b, skipped), uint64(r.marks)), 0
	}
	s.hasMarks = len(b) > start
	return b
}

func loadMarks(in *varint.Scanner, s *State, at moment) {
	for r := s.first; len(in.Rest) > 0 && !in.Bad; r = r.next {
		for skip := in.Uvarint(); skip > 0 && r != nil; skip-- {
			r = r.next
		}
		marks := in.Uvarint()
		if r == nil || marks > 1<<32-1 {
			in.Bad = true
			return
		}
		r.marks, s.hasMarks = uint32(marks), true
		final := finalMark.of(r) > 0
		finalMark.set(r, 0)
		switch {
		case !r.isSuspect():
		case r.phase == leased:
			s.suspects.start(s, r, at.now, final)
		case r.phase == ready:
			s.ready.remove(r)
			s.makeAvailable(r)
		}
	}
}
