package queue

import (
	"encoding/binary"
	"math"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
)

// appendErrors encodes the errors of the open records.
func appendErrors(b []byte, s *State, _ moment) []byte {
	if !s.errors.unerased {
		return b
	}
	var previous ident.Timestamp
	b = binary.AppendUvarint(b, uint64(len(s.errors.texts.entries)))
	for _, e := range s.errors.texts.entries {
		b = append(binary.AppendUvarint(b, uint64(len(e.text))), e.text...)
	}
	for r, left, skipped := s.first, s.errors.records, uint64(0); left > 0; r = r.next {
		if r.errorList == nil {
			skipped++
			continue
		}
		b, skipped, left = binary.AppendUvarint(binary.AppendUvarint(b, skipped), uint64(len(r.errors()))), 0, left-1
		for i, e := range r.errors() {
			b = varint.AppendDifference(binary.AppendUvarint(b, uint64(e.Attempt)), uint64(e.Time), uint64(previous))
			numbers := r.errorList.texts[i]
			b, previous = binary.AppendUvarint(binary.AppendUvarint(b, uint64(numbers[0])), uint64(numbers[1])), e.Time
		}
	}
	return b
}

func loadErrors(in *varint.Scanner, s *State, _ moment) {
	s.errors.unerased = true
	texts := []string{""}
	for n := in.Uvarint(); n > 0 && !in.Bad; n-- {
		texts = append(texts, string(in.Take(in.Uvarint())))
	}
	var previous ident.Timestamp
	for r := s.first; len(in.Rest) > 0 && !in.Bad; r = r.next {
		for skip := in.Uvarint(); skip > 0 && r != nil; skip-- {
			r = r.next
		}
		n := in.Uvarint()
		if r == nil || n == 0 || n > MaxErrors {
			in.Bad = true
			return
		}
		errors := make([]JobError, n)
		for i := range errors {
			attempt, at, consumer, reason := in.Uvarint(), ident.Timestamp(in.Difference(uint64(previous))), in.Uvarint(), in.Uvarint()
			if attempt > math.MaxUint32 || max(consumer, reason) >= uint64(len(texts)) {
				in.Bad = true
				return
			}
			errors[i], previous = JobError{uint32(attempt), at, texts[consumer], texts[reason]}, at
		}
		s.errors.retain(r, errors, MaxReason)
	}
}
