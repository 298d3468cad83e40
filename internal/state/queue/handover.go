package queue

import (
	"encoding/binary"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
)

// leaseTrailerSize is the size of the trailer that ends a queue's encoded state if that includes leases. The
// trailer holds the nonce used in receipts and the queue's clock.
const leaseTrailerSize = 16

// reservedLease is the lease with which a reserved record is handed over. The next coordinator reserves it again if its transaction
// was stored. Otherwise the consumer needs the lease to retry the transaction.
const reservedLease = 10 * time.Second

// HandOver is like Store but also encodes the leases, so that they survive a planned change of coordinator. The
// next coordinator must adopt the receipt nonce and continue the clock; see HandoverInfo.
func (s *State) HandOver(b []byte, now time.Duration, day ident.Timestamp, seal [8]byte) []byte {
	b = s.appendHeaders(b, moment{now, day})
	flags := len(b) + 1
	b = s.store(b, now, day)
	b[flags] |= hasLeases
	var leases []byte
	count, i, next := 0, 0, 0
	for r := s.first; r != nil; r, i = r.next, i+1 {
		until := r.until
		if r.phase == reserved && r.attempts > 0 {
			until = now + reservedLease
		} else if r.phase != leased {
			continue
		}
		leases = binary.AppendUvarint(binary.AppendUvarint(leases, uint64(i-next)), uint64(until))
		count, next = count+1, i+1
	}
	b = append(binary.AppendUvarint(b, uint64(count)), leases...)
	if withReleases := s.appendReleases(b); len(withReleases) > len(b) {
		b = withReleases
		b[flags] |= hasReleases
	}
	b = append(b, seal[:]...)
	return binary.LittleEndian.AppendUint64(b, uint64(now))
}

// appendReleases appends each record.releasedAt that is set, or nothing if none is. The next coordinator accepts this
// one's receipts, and needs those times to reject a receipt whose attempt number has been issued again.
func (s *State) appendReleases(b []byte) []byte {
	start, skipped := len(b), uint64(0)
	for r := s.first; r != nil; r = r.next {
		if skipped++; r.releasedAt > 0 {
			b, skipped = binary.AppendUvarint(binary.AppendUvarint(b, skipped), uint64(r.releasedAt)), 0
		}
	}
	if len(b) > start {
		b = append(b, 0)
	}
	return b
}

func (s *State) loadReleases(in *varint.Scanner) {
	next := s.first
	for step := in.Uvarint(); step > 0 && !in.Bad; step = in.Uvarint() {
		for ; step > 1 && next != nil; step-- {
			next = next.next
		}
		if next == nil {
			in.Bad = true
			return
		}
		next.releasedAt, next = time.Duration(min(in.Uvarint(), 1<<62)), next.next
	}
}

// HandoverInfo reads a queue state that HandOver encoded for a new coordinator. It returns the nonce used in
// the queue's receipts, and the queue's clock advanced by the wall-clock time since the write. ok is false if
// the state does not include leases.
func HandoverInfo(b []byte, day ident.Timestamp) (seal [8]byte, clock time.Duration, ok bool) {
	_, b, _ = loadLayout(b)
	in := varint.Scanner{Rest: b}
	head, written := in.Take(2), ident.Timestamp(in.Uvarint())
	if in.Bad || head[0] < version2 || head[1]&hasLeases == 0 || len(in.Rest) < leaseTrailerSize {
		return seal, 0, false
	}
	terms := b[len(b)-leaseTrailerSize:]
	clock = time.Duration(binary.LittleEndian.Uint64(terms[len(seal):])) + max(day.Sub(written), 0)
	return [8]byte(terms), clock, clock > 0
}

// loadLeases decodes the leases that HandOver appends. The records must already be loaded, in their stored
// order.
func (s *State) loadLeases(in *varint.Scanner, now time.Duration, withReleases bool) {
	r := s.first
	for n := in.Uvarint(); n > 0 && !in.Bad; n-- {
		for skip := in.Uvarint(); skip > 0 && r != nil; skip-- {
			r = r.next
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
		r = r.next
	}
	if withReleases {
		s.loadReleases(in)
	}
	in.Take(leaseTrailerSize)
	s.acks.completeSince = now // the previous coordinator may not have stored all of its acks
}
