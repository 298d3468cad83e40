package queue

import (
	"encoding/binary"
	"time"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/varint"
)

// termsSize is that of what stands at the end of a state with leases: the seal of their receipts, and the
// queue's clock.
const termsSize = 16

// HandOver appends what Store does and the leases, for the next broker that coordinates: its receipts are to
// have the same seal, and its clock is to go on from this one, see Terms. All nodes have to be of level 2.
func (s *State) HandOver(b []byte, now time.Duration, day ident.Timestamp, seal [8]byte) []byte {
	b = s.Layout.appendTo(b)
	flags := len(b) + 1
	b = s.store(b, now, day, level2)
	b[flags] |= hasLeases
	b = binary.AppendUvarint(b, uint64(s.leased))
	i, next := 0, 0
	for r := s.first; r != nil; r = r.after {
		if r.phase == leased {
			b = binary.AppendUvarint(b, uint64(i-next))
			b = binary.AppendUvarint(b, uint64(r.until))
			next = i + 1
		}
		i++
	}
	b = append(b, seal[:]...)
	return binary.LittleEndian.AppendUint64(b, uint64(now))
}

// Terms gives what the leases of a state that was handed over rest on: the seal of their receipts, and the
// queue's clock as it is now. It says false of a state without leases.
func Terms(b []byte, day ident.Timestamp) (seal [8]byte, clock time.Duration, ok bool) {
	_, b, _ = loadLayout(b)
	in := varint.Scanner{Rest: b}
	head, written := in.Take(2), ident.Timestamp(in.Uvarint())
	if in.Bad || head[0] < version2 || head[1]&hasLeases == 0 || len(in.Rest) < termsSize {
		return seal, 0, false
	}
	terms := b[len(b)-termsSize:]
	clock = time.Duration(binary.LittleEndian.Uint64(terms[len(seal):])) + max(day.Sub(written), 0)
	return [8]byte(terms), clock, clock > 0
}

// loadLeases takes in what HandOver adds. The records are in their order.
func (s *State) loadLeases(in *varint.Scanner, now time.Duration) {
	r := s.first
	for n := in.Uvarint(); n > 0 && !in.Bad; n-- {
		for skip := in.Uvarint(); skip > 0 && r != nil; skip-- {
			r = r.after
		}
		until := time.Duration(min(in.Uvarint(), 1<<62))
		if r == nil || r.phase != ready || r.attempts == 0 {
			in.Bad = true
			return
		}
		s.ready.remove(r)
		r.phase, r.until = leased, until
		s.timed.push(r)
		s.leased++
		r = r.after
	}
	in.Take(termsSize)
	s.verdicts.complete = now // the oldest ones may not have been stored
}
