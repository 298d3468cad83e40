// Package queue reads a log as a work queue: it hands records out under leases, to one
// consumer each, until each is settled.
//
// A queue is a cursor, and the records before it that are not settled yet. Nothing else is
// remembered, so however long its backlog is it takes little memory, and a record that nobody
// settles holds up nothing but itself.
//
// The package is pure. Time is a duration since some moment that stays the same as long as a
// State lives; whoever reads the log gives its records to Take. What always holds (I11): a
// record is under one lease at most, an attempt number is given out once, and what is settled
// is never handed out again.
package queue

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/lineage"
	"github.com/quirelog/quire/internal/reading/keytable"
)

// Window is how many records may be taken in and not settled. At the bound a queue hands out
// only what comes back.
const Window = 10_000

// mostLoaded is how many Load accepts: released brokers have stored more than Window.
const mostLoaded = 1 << 20

// DefaultAttempts is how often a record is handed out before it is given up, unless Settings
// say otherwise.
const DefaultAttempts = 5

// Settings are what a user may choose.
type Settings struct {
	// MaxAttempts is how often a record is handed out before it is given up; 0 is for ever.
	MaxAttempts uint32
	// Ordered has the records of a key handed out one after the other, in their order.
	Ordered bool
	// Backoff is how long a record is not handed out again after its first attempt, twice as long after
	// each other one, and LongestBackoff at most.
	Backoff time.Duration
}

// LongestBackoff bounds how long a record waits between two attempts.
const LongestBackoff = time.Hour

// LeaseEnded is the reason of a record that was given up because no consumer said anything.
const LeaseEnded = "the lease ended, and the record was not settled"

// phase is what a record waits for.
type phase uint8

const (
	ready   phase = iota // to be claimed
	leased               // to be settled by its consumer
	delayed              // for its time
	blocked              // for an earlier record of its key
	dying                // to be buried as a dead letter
	parking              // to be written into the schedule
)

// record is one that is not settled.
type record struct {
	place keytable.Place
	key   uint64 // a hash of it; only of an ordered queue
	// turn rises in the order of reading.
	turn  uint64
	until time.Duration // of a lease or a delay, else 0
	// due is the time in the schedule of one that is to be there, or comes from there.
	due      ident.Timestamp
	attempts uint32
	phase    phase
	// slotNamed: the receipt of its lease is known to name its slot.
	slotNamed bool
	at        int32 // in its heap
	// before and after are its neighbours in the order of reading, ahead and behind those of
	// its key.
	before, after, ahead, behind *record
}

// State is a queue. It is not safe for concurrent use.
type State struct {
	Settings
	Layout
	// NameSlots has leases name the slots of their keys, which only brokers understand that can cut a queue.
	NameSlots bool
	// reordering: the order changes as soon as no record is open.
	reordering bool

	cursor  lineage.Cursor
	records map[keytable.Place]*record
	// first and last of the records in the order of reading.
	first, last *record
	turn        uint64
	ready       byTurn
	timed       byTime
	// lines are those of the keys of an ordered queue that have any.
	lines map[uint64]line
	// MaxLine is how many records of a key are taken in at most; 0 is without a limit. lagging are the
	// positions of keys that had so many, and fed says that they were read last.
	MaxLine int
	lagging map[ident.Position]bool
	fed     bool
	// left is about how many records of those keys are not taken in, and lie before the others.
	left uint64
	// unsure: they may be more, since ranges have ended there. from is where the others were read from last.
	unsure bool
	from   lineage.Cursor
	// dying and parking are places that were not given to the caller yet.
	dying, parking []keytable.Place
	// reasons say why records were given up, as far as that is known.
	reasons map[keytable.Place]string
	// ahead are the readings of which nothing was touched, see GiveBack.
	ahead []reading

	leased   int
	verdicts verdicts
	// settled are the records of an ordered queue that were acked since the last write, and settling
	// those that it writes. Until that is durable the next one of their key has to wait.
	settled, settling []*record
	// Missed is how many records have left the log before they were settled, Scheduled how
	// many are in the schedule and nowhere else, Dead how many dead letters there are.
	Missed, Scheduled, Dead uint64
}

// New is a queue that begins at a cursor.
func New(s Settings, at lineage.Cursor) *State {
	return &State{
		Settings: s, cursor: at, records: map[keytable.Place]*record{}, lines: map[uint64]line{}, reasons: map[keytable.Place]string{},
		lagging: map[ident.Position]bool{},
	}
}

// Cursor is behind all that was taken in.
func (s *State) Cursor() lineage.Cursor { return s.cursor }

// Room is how many records Take may bring.
func (s *State) Room() int {
	if s.reordering {
		return 0
	}
	return max(Window-len(s.records), 0)
}

// Ready is how many records could be claimed now.
func (s *State) Ready() int { return len(s.ready) }

// Leased is how many records consumers have, and Open how many are not settled at all.
func (s *State) Leased() int { return s.leased }

// Open is how many records before the cursor are not settled.
func (s *State) Open() int { return len(s.records) }

// Delayed is how many records wait for their time.
func (s *State) Delayed() uint64 { return uint64(len(s.timed)-s.leased) + s.Scheduled }

// Taken is a record that was read.
type Taken struct {
	Place keytable.Place
	// Key is a hash of its key; records without one have any.
	Key uint64
	// Delay is how long it is not to be handed out. If that is for long it has Due, the time in
	// the schedule, instead (Q5).
	Delay time.Duration
	Due   ident.Timestamp
	// Epoch and Hidden are those of a cursor before the record.
	Epoch  ident.Epoch
	Hidden uint64
}

// Reading is what was read of a topic at a time.
type Reading struct {
	Records []Taken
	// Start is the cursor before the first record, From the same as a token, and Next the one behind the
	// last.
	Start lineage.Cursor
	From  string
	Next  lineage.Cursor
	// AtEnd: nothing more is there.
	AtEnd bool
	// Lost is how many records had left the log before those, see State.Lost.
	Lost uint64
}

// Claimable says whether a record will be ready as soon as it is taken in, if nothing before it has
// its key.
func (s *State) Claimable(t *Taken) bool {
	return t.Delay == 0 && t.Due == 0 && (!s.Ordered || s.lines[t.Key].n == 0)
}

// Take takes in what was read from the cursor on that ReadFrom gave.
func (s *State) Take(now time.Duration, read Reading) {
	share := len(s.lagging) > 0
	switch {
	case share && s.fed && read.AtEnd:
		s.caughtUp(read.Next)
	case !share && len(read.Records) > 0:
		s.readAhead(read.From)
	}
	lag, left := map[uint64]lineage.Place{}, 0
	for i := range read.Records {
		t := &read.Records[i]
		if s.leaves(t, lag) {
			left++
			continue
		}
		r := &record{place: t.Place, key: t.Key, due: t.Due}
		if r.due > 0 {
			r.phase = parking
		}
		s.add(r, now, t.Delay)
	}
	next := read.Next
	if share {
		next = s.cursor.With(next)
	}
	s.cursor = next
	if s.lag(lag); len(s.lagging) > 0 {
		s.Pin()
	}
	s.countLeft(&read, share, left)
}

// Parking gives the records that are to be written into the schedule since the last call. They
// stay open until each is there, and Parked says so.
func (s *State) Parking() []keytable.Place { return s.give(&s.parking) }

// ParksUntil is when a record is due that is to be written into the schedule, 0 of any other.
func (s *State) ParksUntil(p keytable.Place) ident.Timestamp {
	if r := s.records[p]; r != nil && r.phase == parking {
		return r.due
	}
	return 0
}

// Parked says that a record is in the schedule.
func (s *State) Parked(p keytable.Place) {
	if r := s.records[p]; r != nil && r.phase == parking {
		s.remove(r)
		s.Scheduled++
	}
}

// Fire takes in records of the schedule whose time has come. They stay there until they are
// settled.
func (s *State) Fire(now time.Duration, due []Taken) {
	for i := range due {
		if s.records[due[i].Place] == nil {
			s.ahead = nil // it is no part of what was read
			s.add(&record{place: due[i].Place, key: due[i].Key, due: due[i].Due}, now, 0)
			s.Scheduled -= min(s.Scheduled, 1)
		}
	}
}

// Due is the time in the schedule of an open record that is there, 0 of any other.
func (s *State) Due(p keytable.Place) ident.Timestamp {
	if r := s.records[p]; r != nil && r.phase != parking {
		return r.due
	}
	return 0
}

// add puts a record behind the others.
func (s *State) add(r *record, now, delay time.Duration) {
	s.turn++
	r.turn, r.before = s.turn, s.last
	if s.last != nil {
		s.last.after = r
	} else {
		s.first = r
	}
	s.last, s.records[r.place] = r, r
	if s.Ordered && r.phase != parking { // a delayed record does not hold up its key
		l := s.lines[r.key]
		if r.ahead = l.last; r.ahead != nil {
			r.ahead.behind = r
		}
		s.lines[r.key] = line{r, l.n + 1}
	}
	if delay > 0 {
		r.until = now + delay
	}
	switch {
	case r.phase == parking:
		s.touch(r)
		s.parking = append(s.parking, r.place)
	case r.phase == dying:
		s.dying = append(s.dying, r.place)
	case r.ahead != nil:
		r.phase = blocked
	default:
		s.offer(r)
	}
}

// offer has a record claimed, in the order of reading, when its time has come.
func (s *State) offer(r *record) {
	if r.until > 0 {
		r.phase = delayed
		s.timed.push(r)
		return
	}
	r.phase = ready
	s.ready.push(r)
}

// Dying gives the records that were given up since the last call. They stay open until each
// is a dead letter, and Buried says so (Q2).
func (s *State) Dying() []keytable.Place { return s.give(&s.dying) }

// give empties a list, and gives what is open of it.
func (s *State) give(list *[]keytable.Place) []keytable.Place {
	open := slices.DeleteFunc(*list, func(p keytable.Place) bool { return s.records[p] == nil })
	*list = nil
	return open
}

// Has says whether a record is open.
func (s *State) Has(p keytable.Place) bool { return s.records[p] != nil }

// Logged are the places of the open records that the log has and the schedule has not.
func (s *State) Logged() (places []keytable.Place) {
	for r := s.first; r != nil; r = r.after {
		if r.due == 0 || r.phase == parking {
			places = append(places, r.place)
		}
	}
	return places
}

// Oldest is the open record that was read first, if there is any.
func (s *State) Oldest() []keytable.Place {
	if s.first == nil {
		return nil
	}
	return []keytable.Place{s.first.place}
}

// Attempts is how often an open record was handed out.
func (s *State) Attempts(p keytable.Place) uint32 {
	if r := s.records[p]; r != nil {
		return r.attempts
	}
	return 0
}

// Reason says why a record was given up, if that is known.
func (s *State) Reason(p keytable.Place) string { return s.reasons[p] }

// Buried settles a record that is a dead letter now, and says whether it was open still.
func (s *State) Buried(p keytable.Place) bool {
	r := s.records[p]
	if r == nil || r.phase != dying {
		return false
	}
	s.remove(r)
	s.Dead++
	return true
}

// Forget settles a record that has left the log.
func (s *State) Forget(p keytable.Place) {
	r := s.records[p]
	if r == nil {
		return
	}
	switch r.phase {
	case ready:
		s.ready.remove(r)
	case leased, delayed:
		s.end(r)
	}
	s.remove(r)
}

// remove takes a record out that is in no heap.
func (s *State) remove(r *record) {
	s.unlink(r)
	if s.Ordered && r.phase != parking {
		s.leaveLine(r)
	}
}

// unlink takes a record out as remove does, but it stays in the line of its key.
func (s *State) unlink(r *record) {
	s.touch(r)
	delete(s.records, r.place)
	delete(s.reasons, r.place)
	if r.before != nil {
		r.before.after = r.after
	} else {
		s.first = r.after
	}
	if r.after != nil {
		r.after.before = r.before
	} else {
		s.last = r.before
	}
}

// leaveLine takes a record out of the line of its key. The next one is claimed when none is
// ahead of it.
func (s *State) leaveLine(r *record) {
	l := s.lines[r.key]
	if l.n--; l.n <= 0 {
		delete(s.lines, r.key)
	} else {
		if r.behind != nil {
			r.behind.ahead = r.ahead
		} else {
			l.last = r.ahead
		}
		s.lines[r.key] = l
	}
	if r.ahead != nil {
		r.ahead.behind = r.behind
	} else if r.behind != nil {
		s.offer(r.behind)
	}
}
