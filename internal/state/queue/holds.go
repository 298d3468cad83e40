package queue

import (
	"time"

	"github.com/quirelog/quire/internal/state/keyindex"
)

// Holds describes why a queue holds back records that are due, or delivers them again and again.
type Holds struct {
	// Suspects is the number of records that wait for a trial or are on trial.
	Suspects int
	// Limit is the limit that is keeping claims waiting, if any.
	Limit Limit
	// Conflicts is the highest number of failed transaction conditions of any open record.
	Conflicts uint32
	// RewoundKeys is the number of keys that are being read again; see RewindMisplacedKeys.
	RewoundKeys int
}

// Holds returns the reasons for which records are held back now.
func (s *State) Holds(now time.Duration) Holds {
	h := Holds{Suspects: len(s.suspects.waiting) + s.suspects.running, RewoundKeys: s.rewoundKeys()}
	// An idle shard may have no share.
	if n, by := s.limiter.room(s, now); n == 0 && (!s.IsSharded() || s.Usage(now).Waiting) {
		h.Limit = by
	} else if s.IsLimited() && now-s.limiter.heldAt < limitMemory {
		h.Limit = s.limiter.heldBy
	}
	for r := s.first; r != nil && s.hasMarks; r = r.next {
		h.Conflicts = max(h.Conflicts, conflictCount.of(r))
	}
	return h
}

// SetAside cancels a lease like Undo, because the record's payload cannot be read now. The record is not delivered until
// MarkReadable is called or the state is loaded again. SetAside reports whether the lease was still active.
func (s *State) SetAside(l Lease) bool {
	r := s.cancelLease(l)
	if r != nil {
		r.phase = unreadable
	}
	return r != nil
}

// MarkReadable undoes SetAside.
func (s *State) MarkReadable(p keyindex.Place) {
	if r := s.records[p]; r != nil && r.phase == unreadable {
		s.makeAvailable(r)
	}
}

// grant is what one claim may lease.
type grant struct {
	n int
	// trial is true if the records are suspects, and final if those trials are final.
	trial, final bool
	// capped is true if reading more records would not increase n.
	capped bool
}

// grantFor applies the rules for suspects and the limits to a consumer's claim. See suspects.admit for stale.
func (s *State) grantFor(consumer ConsumerID, now time.Duration, stale bool) grant {
	g := grant{n: len(s.ready)}
	if n, final, others := s.suspects.admit(s, consumer, now, stale); n > 0 || !others {
		g = grant{n: n, trial: true, final: final, capped: true}
	}
	if room, by := s.limiter.room(s, now); room <= g.n {
		if room < g.n {
			s.limiter.heldBy, s.limiter.heldAt = by, now
		}
		g.n, g.capped = room, true
	}
	return g
}

// HasCopy reports whether the open record at p is read from a copy that the queue has stored, and not from the log.
func (s *State) HasCopy(p keyindex.Place) bool { return s.Has(p) && s.records[p].hasCopy() }

// take removes the next granted record from the line in which it waits, unless it does not fit.
func (g grant) take(s *State, fits func(keyindex.Place) bool) *record {
	switch {
	case g.trial && fits(s.suspects.waiting[0].place):
		r := s.suspects.waiting[0]
		s.suspects.remove(r)
		return r
	case !g.trial && fits(s.ready[0].place):
		return s.ready.pop()
	}
	return nil
}
