package queue

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/state/keyindex"
)

// A transaction acknowledges records together with writes to other topics. Until its outcome is known, its records
// are reserved: they do not expire, and accept no ack, nack or reject, so no other consumer can process them.
//
// Reservations are not part of the stored state, in which a reserved record is simply open. The stored transaction
// names its records, and the next coordinator reserves them again before it serves any request. See failingJob for
// transactions that do not acknowledge.

// TxResult is the outcome of Reserve.
type TxResult uint8

const (
	// TxReserved means that the records are now reserved.
	TxReserved TxResult = iota
	// TxCommitted means that the request is a retry of a transaction that has committed.
	TxCommitted
	// TxRefused means that the request is a retry of a transaction whose condition failed.
	TxRefused
	// TxStale means that a lease has ended, and that the transaction has not committed.
	TxStale
	// TxUnknown means that the records are gone, and that this transaction may have acknowledged them.
	TxUnknown
)

const (
	// MaxConflicts is the number of failed transaction conditions after which a record is dead-lettered, unless MaxAttempts
	// is higher or unlimited. A conflict with another writer is not the record's fault, so it does not count towards MaxAttempts.
	MaxConflicts = 100
	// conflictPause is the maximum delay before a record is redelivered after its transaction's condition first fails.
	// The maximum grows linearly with the number of conflicts.
	conflictPause = 5 * time.Millisecond
)

// ConditionFailed is the dead-letter reason of a record whose transactions kept failing their condition.
const ConditionFailed = "the condition of its transaction failed on every attempt"

// conflictReason is the reason for one such attempt.
const conflictReason = "the condition of its transaction failed"

// FindTransaction returns the outcome of a recently finished transaction, which is identified by a digest of its
// content and receipts.
func (s *State) FindTransaction(digest uint64) (_ TxResult, found bool) {
	if s.acks.contains(Lease{Receipt: digest}, acked) {
		return TxCommitted, true
	}
	return TxRefused, s.acks.contains(Lease{Receipt: digest}, nacked)
}

// Reserve reserves the records of all the leases, or of none. The caller must first check that the transaction
// is neither in progress nor known to FindTransaction.
func (s *State) Reserve(now time.Duration, leases []Lease) TxResult {
	if slices.ContainsFunc(leases, func(l Lease) bool { return s.activeLease(now, l) == nil }) {
		for _, l := range leases {
			s.endOrphan(l)
		}
		// A committed transaction has removed all of its records.
		for _, l := range leases {
			if !s.consistentWith(l, acked) || l.Since > 0 && l.Since >= s.acks.completeSince {
				return TxStale
			}
		}
		return TxUnknown
	}
	for _, l := range leases {
		s.ReserveStored(l.Place)
	}
	return TxReserved
}

// ReserveStored reserves the record at p for a transaction found in the state store, and reports whether it succeeded.
// The record is missing if an earlier coordinator has already stored its acknowledgement.
func (s *State) ReserveStored(p keyindex.Place) bool {
	r := s.records[p]
	switch {
	case r == nil:
		return false
	case r.phase == ready:
		s.ready.remove(r)
	case r.phase == suspect:
		s.suspects.remove(r)
	case r.phase == leased || r.phase == delayed:
		s.stopTimer(r)
	default:
		return false
	}
	s.suspects.acquit(r)
	s.endOrphan(Lease{Place: p, Attempt: r.attempts})
	r.phase = reserved
	s.reserved++
	return true
}

// CommitReserved acknowledges the records of a transaction whose effects are applied. Unlike Ack, it unblocks
// their keys at once, because the stored transaction outlives a crash.
func (s *State) CommitReserved(now time.Duration, digest uint64, places []keyindex.Place) {
	s.acks.remember(now, Lease{Receipt: digest}, acked)
	for _, p := range places {
		if s.isReserved(p) {
			s.outcomes.at(now).acked++
			s.Forget(p)
		}
	}
}

// RefuseReserved requeues the records of a transaction whose condition has failed. They are delivered again after a
// pseudo-random delay, so that conflicting consumers do not keep retrying at the same time.
func (s *State) RefuseReserved(now time.Duration, digest uint64, places []keyindex.Place) {
	s.acks.remember(now, Lease{Receipt: digest}, nacked)
	for _, p := range places {
		if !s.isReserved(p) {
			continue
		}
		r := s.records[p]
		s.reserved--
		s.noteFailure(r, now, conflictReason)
		conflictCount.add(r, 1)
		s.hasMarks = true
		conflicts := conflictCount.of(r)
		if s.MaxAttempts > 0 && conflicts >= min(max(s.MaxAttempts, MaxConflicts), conflictCount.max) {
			s.markDead(r, ConditionFailed)
			continue
		}
		longest := conflictPause * time.Duration(min(max(conflicts, 1), MaxConflicts))
		r.until = now + 1 + time.Duration(digest%uint64(longest))
		s.makeAvailable(r)
	}
}

func (s *State) isReserved(p keyindex.Place) bool { return s.Has(p) && s.records[p].phase == reserved }
