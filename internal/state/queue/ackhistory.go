package queue

import (
	"time"

	"github.com/quirelog/quire/internal/state/keyindex"
)

// ackKind is the way in which a consumer ended a lease: release, ack, nack or reject.
type ackKind uint8

const (
	released ackKind = iota
	acked
	nacked
	rejected
)

// AckResult is the outcome of an ack, nack or reject.
type AckResult uint8

const (
	// AckIgnored means that the request had no effect because the lease had already ended.
	AckIgnored AckResult = iota
	// AckApplied means that the request took effect, either now or in an earlier attempt.
	AckApplied
	// AckUnknown means that the lease has ended, and it is not known whether an earlier attempt of the request
	// ended it.
	AckUnknown
)

// These constants limit how many recent acks a queue remembers in order to answer retries.
const (
	// Recent acks are kept in two generations, and starting a new one drops the oldest. A new generation starts
	// when the current one has maxGenerationSize entries, or has at least minGenerationSize and is older than
	// generationInterval.
	maxGenerationSize  = 1 << 15
	minGenerationSize  = 64
	generationInterval = 15 * time.Second
	// maxStoredAcks limits the entries that are persisted for the next coordinator.
	maxStoredAcks = 2048
)

// ackHistory remembers recent acks, nacks and rejects. A consumer that retries after a lost response gets the
// original result, even from the next coordinator.
type ackHistory struct {
	// young holds the most recent acks, and old holds those of the period before. When a new period starts, old
	// is dropped and young takes its place.
	young, old map[uint64]struct{}
	// youngSince is when the newer of the two sets of remembered acks was started. No ack since completeSince
	// has been forgotten.
	youngSince, completeSince time.Duration
	// newest lists the most recent acks in order, so that they can be persisted with the queue's state. Each
	// ack is included in two consecutive writes. "fresh" counts the acks at the end of the list that have not
	// been written yet, and "stored" counts those before them that have been written once.
	newest        []uint64
	fresh, stored int
}

// ackKey returns the key under which an ack is remembered. It combines the hash of the lease's receipt with the
// kind of request: ack, nack or reject.
func ackKey(l Lease, v ackKind) uint64 { return l.Receipt&^3 | uint64(v) }

// remember records an ack so that a retry of it gets the same result. If enough acks or time have accumulated,
// it first drops the oldest acks.
func (vs *ackHistory) remember(now time.Duration, l Lease, v ackKind) {
	if n := len(vs.young); n >= maxGenerationSize || n >= minGenerationSize && now-vs.youngSince >= generationInterval {
		vs.completeSince, vs.youngSince = vs.youngSince, now
		vs.old, vs.young = vs.young, nil
	}
	vs.add(ackKey(l, v))
	vs.fresh++
}

func (vs *ackHistory) add(marks ...uint64) {
	if vs.young == nil {
		vs.young = make(map[uint64]struct{}, len(marks))
	}
	for _, m := range marks {
		vs.young[m] = struct{}{}
	}
	vs.newest = append(vs.newest, marks...)
}

// contains reports whether the history shows that l was ended by an ack of kind v.
func (vs *ackHistory) contains(l Lease, v ackKind) bool {
	m := ackKey(l, v)
	_, young := vs.young[m]
	_, old := vs.old[m]
	return young || old
}

// store returns the recent acks to include in the next write of the queue's state. It repeats the acks of the
// previous write, because the responses that followed that write may be lost if the broker crashes.
func (vs *ackHistory) store() []uint64 {
	n := min(max(vs.fresh+vs.stored, minGenerationSize), maxStoredAcks, len(vs.newest))
	vs.newest = vs.newest[len(vs.newest)-n:]
	vs.stored, vs.fresh = vs.fresh, 0
	return vs.newest
}

// shrink frees memory by forgetting all acks except the most recent ones, which are persisted with the queue's
// state.
func (vs *ackHistory) shrink(now time.Duration) {
	if len(vs.young)+len(vs.old) > len(vs.newest) {
		kept := vs.newest
		*vs = ackHistory{youngSince: now, completeSince: now, fresh: vs.fresh, stored: vs.stored}
		vs.add(kept...)
	}
}

// endLease applies an ack, nack or reject to a lease. If the lease is active, endLease ends it and returns its
// record. Otherwise it returns nil and the result for a late or repeated request.
func (s *State) endLease(now time.Duration, l Lease, v ackKind) (*record, AckResult) {
	if r := s.activeLease(now, l); r != nil {
		s.acks.remember(now, l, v)
		if s.stopTimer(r); v != released {
			s.suspects.acquit(r)
		}
		return r, AckApplied
	}
	s.endOrphan(l)
	switch {
	case v == acked && l.Due > 0 && l.Since == 0 && s.acks.contains(l, v):
		// An older release deletes the job's key after it has stored the ack. If it has crashed in between, the job has been
		// taken in again.
		return nil, AckUnknown
	case v == acked && s.records[l.Place] != nil:
		return nil, AckIgnored
	case s.acks.contains(l, v):
		return nil, AckApplied
	case s.consistentWith(l, v) && (l.Since == 0 || l.Since < s.acks.completeSince):
		return nil, AckUnknown
	}
	return nil, AckIgnored
}

// consistentWith reports whether the current state of a lease's record could be the result of ending that lease
// with the given kind of request (ack, nack or reject).
func (s *State) consistentWith(l Lease, v ackKind) bool {
	r := s.records[l.Place]
	switch {
	case r == nil:
		return s.cursorPassed(l.Place) && (v != acked || !s.Overrides.WasCanceled(l.Place))
	case r.phase == dying:
		return v != acked
	}
	return v == nacked && r.phase == delayed
}

// cursorPassed estimates whether the queue has already read the record at p. It relies on child ranges having
// higher IDs than their parents. A shard of a queue may hold records from before the sharding, of ranges that
// its cursor does not list, so it treats any such range as read.
func (s *State) cursorPassed(p keyindex.Place) bool {
	later, here, behind := s.IsSharded(), false, false
	for i := range s.cursor.Entries {
		at := &s.cursor.Entries[i].Place
		later = later || p.Range < at.Range
		here = here || p.Range == at.Range
		behind = behind || p.Range == at.Range && p.Offset < at.Offset
	}
	return behind || later && !here
}
