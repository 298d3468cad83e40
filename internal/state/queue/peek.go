package queue

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/schedule"
)

// Class is a set of the states by which jobs are counted and listed; see Counts.
type Class uint8

// The states of a job. One that is about to become a dead letter has none.
const (
	ClassReady Class = 1 << iota
	ClassLeased
	ClassDelayed
	ClassRetrying
	ClassBlocked

	// ClassDue is the class of a job that is ready unless an earlier job holds its key, which has yet to be looked up.
	ClassDue = ClassReady | ClassBlocked
)

// Overlaps reports whether the two sets have a state in common.
func (c Class) Overlaps(other Class) bool { return c&other != 0 }

// class returns the state of r. It goes by the deadline of a delay, so the result is right although no timer has run.
func (r *record) class(at moment) Class {
	// In a state that has just been loaded, every undelivered record of an ordered queue with parked jobs awaits its check.
	switch waits := r.waitsInMemory(); {
	case r.phase == dying:
		return 0
	case waits && r.until <= at.now:
		return ClassReady
	case waits && r.attempts > 0:
		return ClassRetrying
	case waits, r.phase == parking && r.due > at.day:
		return ClassDelayed
	case r.awaitsCheck():
		return ClassDue
	case r.phase == blocked:
		return ClassBlocked
	case r.phase == leased || r.phase == reserved:
		return ClassLeased
	}
	return ClassReady
}

// waitsInMemory reports whether r.until is the end of a delay.
func (r *record) waitsInMemory() bool { return r.phase == delayed || r.awaitsCheck() && r.until > 0 }

// ClassOfParked returns the state of a job in a run.
func ClassOfParked(e *schedule.Entry, day ident.Timestamp) Class {
	switch {
	case e.Kind == schedule.Blocked:
		return ClassBlocked
	case e.Due <= day:
		return ClassReady
	case e.Kind == schedule.Retrying:
		return ClassRetrying
	}
	return ClassDelayed
}

// MayHaveParked reports whether the runs may have a job in one of the given states.
func MayHaveParked(m schedule.Manifest, want Class) bool {
	n := m.Counts()
	switch {
	case m.Runs() == 0:
		return false
	case !m.Exact():
		return want != ClassLeased
	}
	return want.Overlaps(ClassReady|ClassDelayed) && n[schedule.Delayed] > 0 || want.Overlaps(ClassReady|ClassRetrying) && n[schedule.Retrying] > 0 ||
		want.Overlaps(ClassBlocked) && n[schedule.Blocked] > 0
}

// PeekedRecord describes an open record.
type PeekedRecord struct {
	Place    keyindex.Place
	Attempts uint32
	// Until is when the lease or the delay ends, in cluster time. It is 0 if there is none, or if a transaction has reserved
	// the record.
	Until ident.Timestamp
	// Consumer is the holder of the lease, if it is known.
	Consumer string
	// Errors is the result of State.Errors.
	Errors []JobError
	// Check is set if the record is of ClassDue.
	Check *KeyQuery
}

// Peek lists the open records that may be in one of the given states. It returns only records after the given log location,
// sorted by location, and changes nothing.
func (s *State) Peek(now time.Duration, day ident.Timestamp, want Class, after keyindex.Place) (list []PeekedRecord) {
	at, names := moment{now, day}, map[ConsumerID]string{}
	for name, c := range s.consumers {
		names[c.id] = name
	}
	for r := s.first; r != nil; r = r.next {
		class := r.class(at)
		if !class.Overlaps(want) || comparePlaces(r.place, after) <= 0 {
			continue
		}
		p := PeekedRecord{Place: r.place, Attempts: r.attempts, Errors: r.errors()}
		switch {
		case class == ClassDue:
			p.Check = &KeyQuery{r.key, r.turn}
		case r.phase == reserved:
			p.Consumer = names[r.holder]
		case r.phase == leased:
			p.Consumer, p.Until = names[r.holder], at.clusterTime(r.until)
		case class.Overlaps(ClassDue):
		case r.phase == parking:
			p.Until = r.due
		default:
			p.Until = at.clusterTime(r.until)
		}
		list = append(list, p)
	}
	slices.SortFunc(list, func(a, b PeekedRecord) int { return comparePlaces(a.Place, b.Place) })
	return list
}

// ClassOfUnread returns the state of a record that was read from the log, or 0 if it is not an unread job. notBefore is its
// delivery time, and key the hash of its key. For ClassDue it also returns the query for the runs. Earlier unread jobs of the
// key are for the caller to consider.
func (s *State) ClassOfUnread(r *LogRecord, key uint64, notBefore, day ident.Timestamp) (Class, *KeyQuery) {
	override := s.Overrides.Of(r)
	if original, ok := s.Overrides.byOrigin[r.Origin]; ok && override == NoOverride {
		v, _ := s.Overrides.at(original)
		override = v.action
	}
	switch {
	case !s.IsUnread(r) || s.Has(r.Place) || override == OverrideCancel:
		return 0, nil
	case notBefore > day && override != OverrideRun:
		return ClassDelayed, nil
	}
	switch blocked, query := s.Schedule.BlocksUnread(key); {
	case blocked:
		return ClassBlocked, nil
	case query != nil:
		return ClassDue, query
	}
	return ClassReady, nil
}

// IsBefore reports whether a reader at c has passed r.
func (r *LogRecord) IsBefore(c *cursors.Cursor) bool { return !precedes(c, r) }
