package queue

import (
	"time"

	"github.com/quirelog/quire/internal/reading/keytable"
)

// verdict is what a consumer said of a record.
type verdict uint8

const (
	acked verdict = iota + 1
	nacked
	rejected
)

// Answer is what a consumer is told of its verdict.
type Answer uint8

const (
	// Refused: the verdict has no effect, since the lease had ended.
	Refused Answer = iota
	// Accepted: it has its effect, maybe since it was said before.
	Accepted
	// Unknown: nobody remembers whether it was said before the lease had ended.
	Unknown
)

// The bounds of what is remembered of verdicts.
const (
	// mostVerdicts are in a generation at most, of which there are two. One with more than fewVerdicts
	// ends after verdictsFor.
	mostVerdicts = 1 << 15
	fewVerdicts  = 64
	verdictsFor  = 15 * time.Second
	// mostStored are stored at most, for the next broker that coordinates.
	mostStored = 2048
)

// verdicts are the newest ones of consumers. One that is said again, because its answer was lost, is
// answered as at first, also by the next broker that coordinates.
type verdicts struct {
	// Two generations of marks: the old one goes when the young one has enough.
	young, old map[uint64]struct{}
	// began is when the young one did. All since complete are remembered.
	began, complete time.Duration
	// newest are the last marks in their order: fresh ones were never stored, and stored ones once.
	newest        []uint64
	fresh, stored int
}

// mark is a verdict on a lease.
func mark(l Lease, v verdict) uint64 { return l.Receipt&^3 | uint64(v) }

// note remembers a verdict.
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

// was says whether a lease ended with this verdict, as far as that is remembered.
func (vs *verdicts) was(l Lease, v verdict) bool {
	m := mark(l, v)
	_, young := vs.young[m]
	_, old := vs.old[m]
	return young || old
}

// store gives those that are to be stored now. The answers to what was stored last may be lost with
// the broker, so that is stored once more.
func (vs *verdicts) store() []uint64 {
	n := min(max(vs.fresh+vs.stored, fewVerdicts), mostStored, len(vs.newest))
	vs.newest = vs.newest[len(vs.newest)-n:]
	vs.stored, vs.fresh = vs.fresh, 0
	return vs.newest
}

// shrink forgets all but those that are stored.
func (vs *verdicts) shrink(now time.Duration) {
	if len(vs.young)+len(vs.old) > len(vs.newest) {
		kept := vs.newest
		*vs = verdicts{began: now, complete: now, fresh: vs.fresh, stored: vs.stored}
		vs.add(kept...)
	}
}

// judge ends a lease by a verdict, and gives its record if it was the first one.
func (s *State) judge(now time.Duration, l Lease, v verdict) (*record, Answer) {
	if r := s.held(now, l); r != nil {
		s.verdicts.note(now, l, v)
		s.end(r)
		return r, Accepted
	}
	switch {
	case v == acked && s.Due(l.Place) > 0 && s.verdicts.was(l, v):
		// The schedule had it still when the next broker looked there. The one before may delete it yet.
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

// visible says of a lease that has ended whether all is as if that were by this verdict.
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

// passed says whether the cursor is behind a place, as far as that can be seen of it: ranges that
// continue others have higher ids. A part may have inherited records of any range.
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
