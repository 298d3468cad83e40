package queue

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// JobPhase is what an open record is doing, as far as a user can tell.
type JobPhase uint8

// The phases of an open record.
const (
	JobReady JobPhase = iota + 1
	// JobBlocked waits for an earlier job of its key.
	JobBlocked
	JobDelayed
	JobLeased
	// JobCommitting is reserved by a transaction whose outcome is not known yet.
	JobCommitting
	// JobDying is about to become a dead letter.
	JobDying
)

// Job describes one open record.
type Job struct {
	Phase    JobPhase
	Attempts uint32
	// Until is the end of the delay or the lease, in cluster time.
	Until ident.Timestamp
	// Consumer is the holder of the lease, and Reason is why a dying record has failed. Both may be unknown.
	Consumer, Reason string
	Redriven         bool
	// Check is set for a job that is JobReady unless a parked job holds its key.
	Check *KeyQuery
}

// Waits reports whether the job has yet to be delivered, for the first time or again.
func (j *Job) Waits() bool {
	return j.Phase == JobReady || j.Phase == JobBlocked || j.Phase == JobDelayed
}

// Job describes the open record at p. The caller must call Expire first.
func (s *State) Job(now time.Duration, day ident.Timestamp, p keyindex.Place) (j Job, open bool) {
	r := s.records[p]
	if r == nil {
		return j, false
	}
	_, redriven := s.Schedule.Copy(p)
	j = Job{Attempts: r.attempts, Redriven: redriven || IsRedriven(r.due)}
	switch r.phase {
	case ready, suspect, unreadable:
		j.Phase = JobReady
	case blocked:
		if j.Phase = JobBlocked; r.awaitsCheck() {
			j.Phase, j.Check = JobReady, &KeyQuery{r.key, r.turn}
		}
	case delayed:
		j.Phase, j.Until = JobDelayed, day.Add(r.until-now)
	case parking:
		if j.Phase = JobReady; r.due > day {
			j.Phase, j.Until = JobDelayed, r.due
		}
	case leased:
		j.Phase, j.Until, j.Consumer = JobLeased, day.Add(r.until-now), s.consumerName(r.holder)
	case reserved:
		j.Phase, j.Consumer = JobCommitting, s.consumerName(r.holder)
	case dying:
		j.Phase, j.Reason = JobDying, s.reasons[p]
	}
	return j, true
}

func (s *State) consumerName(id ConsumerID) string {
	for name, c := range s.consumers {
		if c.id == id {
			return name
		}
	}
	return ""
}

// Cancel finishes the open record at p without an acknowledgement, and makes an orphan of its lease. It reports false, and
// changes nothing, if the record is not open, is dying, or is reserved. A reservation and a cancellation thus exclude each
// other, so a job is never both committed and canceled.
func (s *State) Cancel(day ident.Timestamp, p keyindex.Place) bool {
	r := s.records[p]
	if r == nil || r.phase == dying || r.phase == reserved {
		return false
	}
	l := &s.limiter
	if r.phase == leased && (s.Ordered || s.MaxConcurrency > 0) {
		l.addOrphan(orphan{place: p, attempt: r.attempts, until: r.until, holder: r.holder, releasedAt: r.releasedAt})
	}
	if s.Ordered && r.phase != blocked && r.phase != parking {
		if o := l.findOrphan(p, r.attempts); o != nil && o.blocker == nil {
			o.blocker, r.blocksTwice = r, true
			l.blockers++
		}
		// As after an ack, the key stays blocked until the change is durable.
		s.withdraw(r)
		s.unlink(r)
		s.ackedUnwritten = append(s.ackedUnwritten, r)
	} else {
		s.Forget(p)
	}
	s.Overrides.remember(day, p)
	return true
}

// isLastAttempt reports whether a nack of r's lease would make it a dead letter. A nack acquits a suspect first.
func (s *State) isLastAttempt(r *record) bool {
	acquitted := record{attempts: r.attempts, marks: r.marks}
	acquitted.excuseCrashes()
	return s.MaxAttempts > 0 && acquitted.usedAttempts() >= s.MaxAttempts
}

// NoteAppendTime remembers the append time of an open record that is being delivered. That completes its ID, by which the
// job can then be canceled after the log has lost it.
func (s *State) NoteAppendTime(p keyindex.Place, at ident.Timestamp) {
	if r := s.records[p]; r != nil {
		r.appended = at
	}
}

// AppendTime returns the time that NoteAppendTime has noted for an open record, or 0.
func (s *State) AppendTime(p keyindex.Place) ident.Timestamp {
	if r := s.records[p]; r != nil {
		return r.appended
	}
	return 0
}

// RunNow ends the delay of the open record at p, if it has one. In an ordered queue, a retry keeps its place at the head
// of its key, and a record with a producer's delay goes behind the key's open records, as it would when it is due.
func (s *State) RunNow(now time.Duration, p keyindex.Place) {
	switch r := s.records[p]; {
	case r == nil:
	case r.phase == parking:
		s.unpark(now, p)
	case r.phase == delayed:
		s.pinThrough(r)
		s.stopTimer(r)
		s.markDue(r, now)
		s.makeAvailable(r)
	}
}
