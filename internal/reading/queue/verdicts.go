package queue

import (
	"time"

	"github.com/quirelog/quire/internal/reading/keytable"
)

// ackKind is the way in which a consumer ended a lease: ack, nack or reject.
type verdict uint8

const (
	acked verdict = iota + 1
	nacked
	rejected
)

// AckResult is the outcome of an ack, nack or reject.
type Answer uint8

const (
	// AckIgnored means that the request had no effect because the lease had already ended.
	Refused Answer = iota
	// AckApplied means that the request took effect, either now or in an earlier attempt.
	Accepted
	// AckUnknown means that the lease has ended, and it is not known whether an earlier attempt of the request
	// ended it.
	Unknown
)

// Limits of the ack history.
const (
	// The history has two generations. A new one starts when the current one has maxGenerationSize entries, or
	// has at least minGenerationSize and is older than generationInterval.
	mostVerdicts = 1 << 15
	fewVerdicts  = 64
	verdictsFor  = 15 * time.Second
	// maxStoredAcks limits the entries that are persisted for the next coordinator.
	mostStored = 2048
)

// ackHistory remembers recent acks, nacks and rejects. A consumer that retries after a lost response gets the
// original result, even from the next coordinator.
type verdicts struct {
	// young and old are the two generations of ack keys. old is dropped when a new generation starts.
	young, old map[uint64]struct{}
	// youngSince is when the young generation started. The history has every ack since completeSince.
	began, complete time.Duration
	// newest lists the most recent ack keys in order. The last fresh of them have never been stored, and the
	// stored before those have been stored once.
	newest        []uint64
	fresh, stored int
}

// ackKey packs a lease's receipt hash and an ack kind into a history key.
func mark(l Lease, v verdict) uint64 { return l.Receipt&^3 | uint64(v) }

// remember adds an ack to the history, first starting a new generation if one is due.
func (vs *verdicts) note(now time.Duration, l Lease, v verdict) {
	if n := len(vs.young); n >= mostVerdicts || n >= fewVerdicts && now-vs.began >= verdictsFor {
		vs.complete, vs.began = vs.began, now
		vs.old, vs.young = vs.young, nil
	}
	vs.add(mark(l, v))
	vs.fresh++
}

func (vs *verdicts) add(marks ...uint64) {
	if vs.young == nil {
		vs.young = make(map[uint64]struct{}, len(marks))
	}
	for _, m := range marks {
		vs.young[m] = struct{}{}
	}
	vs.newest = append(vs.newest, marks...)
}

// contains reports whether the history shows that l was ended by an ack of kind v.
func (vs *verdicts) was(l Lease, v verdict) bool {
	m := mark(l, v)
	_, young := vs.young[m]
	_, old := vs.old[m]
	return young || old
}

// store returns the ack keys to include in the next write. It repeats the keys of the previous write, because
// the responses that followed that write may be lost if the broker crashes.
func (vs *verdicts) store() []uint64 {
	n := min(max(vs.fresh+vs.stored, fewVerdicts), mostStored, len(vs.newest))
	vs.newest = vs.newest[len(vs.newest)-n:]
	vs.stored, vs.fresh = vs.fresh, 0
	return vs.newest
}

// shrink drops all entries except those in newest.
func (vs *verdicts) shrink(now time.Duration) {
	if len(vs.young)+len(vs.old) > len(vs.newest) {
		kept := vs.newest
		*vs = verdicts{began: now, complete: now, fresh: vs.fresh, stored: vs.stored}
		vs.add(kept...)
	}
}

// endLease applies an ack of kind v to l. If the lease is active, endLease ends it and returns its record.
// Otherwise it returns nil and the result for a late or repeated request.
func (s *State) judge(now time.Duration, l Lease, v verdict) (*record, Answer) {
	if r := s.held(now, l); r != nil {
		s.verdicts.note(now, l, v)
		s.end(r)
		return r, Accepted
	}
	switch {
	case v == acked && s.Due(l.Place) > 0 && s.verdicts.was(l, v):
		// This coordinator found the acked record still in the schedule, but the previous coordinator's delete
		// may yet be applied.
		return nil, Unknown
	case v == acked && s.records[l.Place] != nil:
		return nil, Refused
	case s.verdicts.was(l, v):
		return nil, Accepted
	case s.visible(l, v) && (l.Since == 0 || l.Since < s.verdicts.complete):
		return nil, Unknown
	}
	return nil, Refused
}

// consistentWith reports whether the record's current state could be the result of ending l with an ack of kind
// v.
func (s *State) visible(l Lease, v verdict) bool {
	r := s.records[l.Place]
	switch {
	case r == nil:
		return s.passed(l.Place)
	case r.phase == dying:
		return v != acked
	}
	return v == nacked && r.phase == delayed
}

// cursorPassed reports whether the cursor appears to be past p. It relies on child ranges having higher IDs
// than their parents. A part of a sharded queue may have inherited records of any range.
func (s *State) passed(p keytable.Place) bool {
	later, here, behind := s.IsCut(), false, false
	for i := range s.cursor.Entries {
		at := &s.cursor.Entries[i].Place
		later = later || p.Range < at.Range
		here = here || p.Range == at.Range
		behind = behind || p.Range == at.Range && p.Offset < at.Offset
	}
	return behind || later && !here
}
