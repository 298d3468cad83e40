package queue

import (
	"time"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/reading/keytable"
)

// Lease is a record that was handed out.
type Lease struct {
	Place keytable.Place
	// Attempt counts from 1. With the place it names the lease.
	Attempt uint32
	// Since is when it was handed out, or 0 if another broker did that.
	Since time.Duration
	// Due is the time in the schedule of a record that came from there, else 0.
	Due ident.Timestamp
	// Receipt is a hash of what its consumer has for it, also after another broker has taken over.
	Receipt uint64
	// Slot leads to the part that has the record.
	Slot Slot
}

// Claim hands out up to n records until a time from now, as long as they fit.
func (s *State) Claim(now time.Duration, n int, lease time.Duration, fits func(keytable.Place) bool) []Lease {
	s.Expire(now)
	n = min(n, len(s.ready))
	out := make([]Lease, 0, n)
	for len(out) < n && fits(s.ready[0].place) {
		r := s.ready.pop()
		s.touch(r)
		r.attempts++
		r.slotNamed = s.NameSlots
		r.phase, r.until = leased, now+lease
		s.timed.push(r)
		s.leased++
		out = append(out, Lease{Place: r.place, Attempt: r.attempts, Since: now, Due: r.due, Slot: s.slot(r)})
	}
	return out
}

// Undo takes leases back of which nobody has heard: their attempts do not count.
func (s *State) Undo(leases []Lease) {
	for _, l := range leases {
		if r := s.records[l.Place]; r != nil && r.phase == leased && r.attempts == l.Attempt {
			s.end(r)
			r.attempts--
			s.offer(r)
		}
	}
}

// Postpone takes a lease back as Undo does, and hands the record out again after a delay.
func (s *State) Postpone(now time.Duration, l Lease, delay time.Duration) {
	if r := s.records[l.Place]; r != nil && r.phase == leased && r.attempts == l.Attempt {
		s.end(r)
		r.attempts--
		r.until = now + delay
		s.offer(r)
	}
}

// held is the record of a lease that has not ended, nil for any other.
func (s *State) held(now time.Duration, l Lease) *record {
	s.Expire(now)
	if r := s.records[l.Place]; r != nil && r.phase == leased && r.attempts == l.Attempt && l.Since > 0 {
		return r
	}
	return nil
}

// Ack settles a record. A verdict that is said again is answered as at first, as long as that is
// remembered.
func (s *State) Ack(now time.Duration, l Lease) Answer {
	r, answer := s.judge(now, l, acked)
	switch {
	case r == nil:
	case s.Ordered:
		s.unlink(r)
		s.settled = append(s.settled, r)
	default:
		s.remove(r)
	}
	return answer
}

// Nack gives a record back, to be handed out again after a delay, or gives it up for a reason if this
// was its last attempt.
func (s *State) Nack(now time.Duration, l Lease, delay time.Duration, reason string) Answer {
	r, answer := s.judge(now, l, nacked)
	if r != nil {
		s.back(r, now, delay, reason)
	}
	return answer
}

// Reject gives a record up for a reason, whatever its attempts.
func (s *State) Reject(now time.Duration, l Lease, reason string) Answer {
	r, answer := s.judge(now, l, rejected)
	if r != nil {
		s.giveUp(r, reason)
	}
	return answer
}

// Extend has a lease go on until a time from now. It says false for one that has ended, and then changes
// nothing.
func (s *State) Extend(now time.Duration, l Lease, lease time.Duration) bool {
	r := s.held(now, l)
	if r == nil {
		return false
	}
	r.until = now + lease
	s.timed.fix(r)
	return true
}

// end takes a record out of its lease or delay.
func (s *State) end(r *record) {
	if r.phase == leased {
		s.leased--
	}
	s.timed.remove(r)
	r.until = 0
}

// back has a record claimed again.
func (s *State) back(r *record, now, delay time.Duration, reason string) {
	if s.MaxAttempts > 0 && r.attempts >= s.MaxAttempts {
		s.giveUp(r, reason)
		return
	}
	if delay = max(delay, s.backoff(r.attempts)); delay > 0 {
		r.until = now + delay
	}
	s.offer(r)
}

// backoff is how long a record waits after an attempt.
func (s *State) backoff(attempt uint32) time.Duration {
	return min(s.Backoff<<min(attempt-1, 20), LongestBackoff)
}

func (s *State) giveUp(r *record, reason string) {
	r.phase = dying
	if reason != "" {
		s.reasons[r.place] = reason
	}
	s.dying = append(s.dying, r.place)
}

// Expire ends the leases and the delays whose time is over.
func (s *State) Expire(now time.Duration) {
	for len(s.timed) > 0 && s.timed[0].until <= now {
		r := s.timed[0]
		was := r.phase
		s.end(r)
		if was == delayed {
			s.offer(r)
			continue
		}
		s.back(r, now, 0, LeaseEnded)
	}
}

// Next is when Expire has something to do, if nothing else happens.
func (s *State) Next() (at time.Duration, any bool) {
	if len(s.timed) == 0 {
		return 0, false
	}
	return s.timed[0].until, true
}
