package queue

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// A failure transaction nacks, rejects or snoozes its records instead of acknowledging them. It reserves them like any other,
// and once its outcome is known, the caller resumes their leases and ends those in the usual way.
//
// A stored transaction is deleted only some time after it has finished. That is harmless for an ack, whose record is gone. A nacked
// record is still open, and may have been leased again, so the next coordinator could not tell whether to reserve it. The state
// therefore stores which records are reserved for which failure transaction. It is written atomically with the transaction.

// failingJob identifies the failure transaction that has reserved a record, and the attempt that it ends.
type failingJob struct {
	digest  uint64
	attempt uint32
}

// ReserveFailure is like Reserve for the failure transaction with the given digest.
func (s *State) ReserveFailure(now time.Duration, digest uint64, leases []Lease) TxResult {
	if s.Reserve(now, leases) != TxReserved {
		// Unlike an ack, an earlier attempt of the request has left no trace in the record.
		if slices.ContainsFunc(leases, func(l Lease) bool { return l.Since > 0 && l.Since >= s.acks.completeSince }) {
			return TxStale
		}
		return TxUnknown
	}
	for _, l := range leases {
		s.markFailing(l.Place, failingJob{digest, l.Attempt})
	}
	return TxReserved
}

func (s *State) markFailing(p keyindex.Place, f failingJob) {
	if s.failing == nil {
		s.failing = map[keyindex.Place]failingJob{}
	}
	s.failing[p] = f
}

// ReserveStoredFailure is like ReserveStored. It reports false if an earlier coordinator has finished the transaction.
func (s *State) ReserveStoredFailure(digest uint64, p keyindex.Place) bool {
	f, ok := s.failing[p]
	return ok && f == failingJob{digest, s.Attempts(p)} && s.ReserveStored(p)
}

// FinishFailure records the outcome of a failure transaction, and returns leases for its records, which the caller must end
// at once. That is so even if its condition has failed: a job that fails, and whose report of that fails too, would otherwise
// never run out of attempts.
func (s *State) FinishFailure(now time.Duration, digest uint64, places []keyindex.Place, refused bool) (leases []Lease) {
	outcome := acked
	if refused {
		outcome = nacked
	}
	s.acks.remember(now, Lease{Receipt: digest}, outcome)
	for _, p := range places {
		if !s.isReserved(p) || s.failing[p].digest != digest {
			continue
		}
		delete(s.failing, p)
		r := s.records[p]
		r.phase, r.until = leased, now+reservedLease
		s.timed.push(r)
		s.reserved, s.leased = s.reserved-1, s.leased+1
		s.suspects.leaseResumed(r)
		leases = append(leases, Lease{Place: p, Attempt: r.attempts, Since: r.leaseStart(now), Due: r.due})
	}
	return leases
}

// appendFailing encodes the reservations of failure transactions. It first drops those that are out of date, which are left if
// a transaction was never stored.
func appendFailing(b []byte, s *State, _ moment) []byte {
	maps.DeleteFunc(s.failing, func(p keyindex.Place, f failingJob) bool { return s.Attempts(p) != f.attempt })
	skipped := uint64(0)
	for r, left := s.first, len(s.failing); left > 0; r = r.next {
		f, ok := s.failing[r.place]
		if !ok {
			skipped++
			continue
		}
		b, skipped, left = binary.LittleEndian.AppendUint64(binary.AppendUvarint(b, skipped), f.digest), 0, left-1
	}
	return b
}

func loadFailing(in *varint.Scanner, s *State, _ moment) {
	for r := s.first; len(in.Rest) > 0; r = r.next {
		for skip := in.Uvarint(); skip > 0 && r != nil; skip-- {
			r = r.next
		}
		digest := in.Take(8)
		if in.Bad = in.Bad || r == nil || r.attempts == 0; in.Bad {
			return
		}
		s.markFailing(r.place, failingJob{binary.LittleEndian.Uint64(digest), r.attempts})
	}
}
