package queue

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Lease describes one delivery of a record to a consumer.
type Lease struct {
	Place keyindex.Place
	// Attempt is the delivery count, starting at 1. Together with the record's log location, it identifies the
	// lease.
	Attempt uint32
	// Since is the time of delivery, or 0 if an earlier coordinator granted the lease and did not hand it over.
	Since time.Duration
	// Due is the time in the record's key, or 0 if it has none; see KeyedCopy.
	Due ident.Timestamp
	// Receipt is a hash of the consumer's receipt. It does not change when another broker takes over.
	Receipt uint64
	// Slot is the byte of the receipt that routes an ack to the right shard of a sharded queue.
	Slot Slot
	// MaxAttempts is the queue's setting, and Last is true if a nack would make the record a dead letter. Only a claim sets them.
	MaxAttempts uint32
	Last        bool
}

// Claim leases up to n ready records, oldest first, for the given duration. It stops at the first record that
// the fits callback rejects. A paused queue leases nothing.
func (s *State) Claim(now time.Duration, n int, lease time.Duration, fits func(keyindex.Place) bool) []Lease {
	return s.ClaimFor(0, now, n, lease, fits)
}

// ClaimFor is like Claim, and attributes the leases to a consumer; see SeeConsumer. It leases either suspects or other
// records, and no more than the limits allow.
func (s *State) ClaimFor(holder ConsumerID, now time.Duration, n int, lease time.Duration, fits func(keyindex.Place) bool) []Lease {
	if s.Expire(now); !s.Delivers() {
		return nil
	}
	g := s.grantFor(holder, now, false)
	n = min(n, g.n)
	out := make([]Lease, 0, n)
	for len(out) < n {
		r := g.take(s, fits)
		if r == nil {
			break
		}
		s.pinThrough(r)
		s.Schedule.tried(r)
		r.attempts++
		r.slotNamed, r.holder, r.extensions = true, holder, 0
		r.phase, r.until = leased, now+lease
		s.timed.push(r)
		s.leased++
		if r.leasedAt = now; g.trial {
			s.suspects.start(s, r, now, g.final)
		} else {
			s.suspects.noteLease(holder)
		}
		out = append(out, Lease{
			Place: r.place, Attempt: r.attempts, Since: r.leaseStart(now), Due: r.due, Slot: s.slot(r),
			MaxAttempts: s.MaxAttempts, Last: s.isLastAttempt(r),
		})
	}
	s.limiter.count(s.MaxRate, now, len(out))
	return out
}

// leaseStart returns the Since of a lease that is granted now. The lease after a release repeats the attempt number, so
// only its start distinguishes the two, and a receipt holds that time in whole milliseconds.
func (r *record) leaseStart(now time.Duration) time.Duration {
	if r.releasedAt == 0 {
		return now
	}
	return max(now, r.releasedAt+time.Millisecond)
}

// Undo cancels leases that never reached a consumer. They do not count as attempts.
func (s *State) Undo(leases []Lease) {
	for _, l := range leases {
		if r := s.cancelLease(l); r != nil {
			s.makeAvailable(r)
		} else {
			s.endOrphan(l) // its job may have been canceled
		}
	}
}

// cancelLease ends a lease as if it had never been granted. It returns the record, which the caller must file, or nil if
// the lease has already ended.
func (s *State) cancelLease(l Lease) *record {
	r := s.records[l.Place]
	if r == nil || r.phase != leased || r.attempts != l.Attempt {
		return nil
	}
	s.stopTimer(r)
	s.limiter.refund(r.leasedAt)
	r.attempts--
	return r
}

// activeLease returns l's record if the lease is still valid, and nil otherwise.
func (s *State) activeLease(now time.Duration, l Lease) *record {
	if r := s.records[l.Place]; r != nil && IsRedriven(r.due) && r.due != l.Due {
		return nil // the lease is from before the record's redrive, which started the attempts anew
	}
	s.Expire(now)
	if r := s.records[l.Place]; r != nil && r.phase == leased && r.attempts == l.Attempt && l.Since > r.releasedAt {
		return r
	}
	return nil
}

// Ack marks a leased record as processed and removes it from the queue. As with Nack and Reject, a retry gets
// the original result for as long as the ack history remembers it.
func (s *State) Ack(now time.Duration, l Lease) AckResult {
	r, answer := s.endLease(now, l, acked)
	if r != nil {
		s.outcomes.at(now).acked++
	}
	switch {
	case r == nil:
	case s.Ordered:
		s.unlink(r)
		s.ackedUnwritten = append(s.ackedUnwritten, r)
	default:
		s.remove(r)
	}
	return answer
}

// Nack returns a leased record to the queue for redelivery after a delay. If this was the last attempt, the record is
// marked for dead-lettering with the given reason.
func (s *State) Nack(now time.Duration, l Lease, delay Delay, reason string) AckResult {
	r, answer := s.endLease(now, l, nacked)
	if r != nil {
		s.requeue(r, now, delay, reason)
	}
	return answer
}

// Reject marks a leased record for dead-lettering with the given reason, even if it has attempts left.
func (s *State) Reject(now time.Duration, l Lease, reason string) AckResult {
	r, answer := s.endLease(now, l, rejected)
	if r != nil {
		s.reject(r, now, reason)
	}
	return answer
}

// reject marks r for dead-lettering after a failed attempt.
func (s *State) reject(r *record, now time.Duration, reason string) {
	s.noteFailure(r, now, reason)
	s.markDead(r, reason)
}

// Release returns a leased record to the queue at once, and does not count the lease as an attempt.
func (s *State) Release(now time.Duration, l Lease) AckResult { return s.Snooze(now, l, 0) }

// Snooze is like Release, but the record becomes ready only after delay. The backoff does not apply.
func (s *State) Snooze(now time.Duration, l Lease, delay time.Duration) AckResult {
	r, answer := s.endLease(now, l, released)
	if r != nil {
		r.attempts--
		if r.releasedAt = max(now, l.Since); delay > 0 {
			r.until = now + delay
		}
		s.makeAvailable(r)
	}
	return answer
}

// Extend resets the lease to expire at now+lease. It returns false if the lease has already ended.
func (s *State) Extend(now time.Duration, l Lease, lease time.Duration) bool {
	r := s.activeLease(now, l)
	if r == nil {
		return s.isReserved(l.Place) && s.Attempts(l.Place) == l.Attempt // a reserved record does not expire
	}
	stored := r.storedDeadline()
	r.until, r.leasedAt, r.extensions = now+lease, l.Since, r.extensions+1
	s.limiter.unstored = s.limiter.unstored || s.MaxConcurrency > 0 && r.storedDeadline() != stored
	s.timed.fix(r)
	return true
}

// stopTimer ends r's lease or delay and removes r from the deadline heap.
func (s *State) stopTimer(r *record) {
	if r.phase == leased {
		s.leased--
		s.suspects.leaseEnded(r)
	}
	s.timed.remove(r)
	r.until = 0
}

// requeue makes r available again after a failed attempt, or marks it for dead-lettering if it has no attempts
// left and is not a suspect.
func (s *State) requeue(r *record, now time.Duration, delay Delay, reason string) {
	s.noteFailure(r, now, reason)
	if s.MaxAttempts > 0 && r.usedAttempts() >= s.MaxAttempts && !r.isSuspect() {
		s.markDead(r, reason)
		return
	}
	if wait := s.retryDelay(r, delay); wait > 0 {
		r.until = now + wait
	}
	s.makeAvailable(r)
}

func (s *State) markDead(r *record, reason string) {
	r.phase = dying
	if reason != "" {
		s.reasons[r.place] = reason
	}
	s.dying = append(s.dying, r.place)
}

// Expire requeues the records whose leases have expired, and makes ready those whose delays have elapsed.
func (s *State) Expire(now time.Duration) {
	s.expireOrphans(now)
	for len(s.timed) > 0 && s.timed[0].until <= now {
		r := s.timed[0]
		conclusive := s.suspects.isConclusive(r, s.MaxAttempts)
		was, until := r.phase, r.until
		s.stopTimer(r)
		if was == delayed {
			s.markDue(r, until)
			s.makeAvailable(r)
			continue
		}
		s.suspects.judge(s, r, now, conclusive)
		s.requeue(r, now, Delay{}, LeaseEnded)
	}
}

// NextDeadline returns the earliest time at which a lease or a delay expires, if there is any.
func (s *State) NextDeadline() (at time.Duration, any bool) {
	if len(s.timed) == 0 {
		return 0, false
	}
	return s.timed[0].until, true
}
