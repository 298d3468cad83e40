package queue

import (
	"cmp"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/schedule"
)

const (
	// A job that waits for at most MaxWaitInMemory stays in memory, as long as no more than MaxWaitingInMemory jobs do.
	MaxWaitInMemory    = 10 * time.Second
	MaxWaitingInMemory = 1000
	// minParkedWait is the wait below which a job would be due before its run is written.
	minParkedWait = 100 * time.Millisecond
	// overdueRecheck is how long a blocked job is parked if the job that holds its key is overdue.
	overdueRecheck = time.Second
	// maxParkingLateness is how long a record that is due waits for its run to be written, which keeps it in order with the
	// jobs on disk, before it is delivered from memory.
	maxParkingLateness = time.Second
)

// PlanDelay decides where a fetched record waits if its earliest delivery time is in the future. It sets t.Delay to keep the
// record in memory, or t.Due to move it to a run.
func (s *State) PlanDelay(t *FetchedRecord, notBefore, day ident.Timestamp) {
	switch wait := notBefore.Sub(day); {
	case wait <= 0:
	case s.Ordered || wait > MaxWaitInMemory || s.Delayed() >= MaxWaitingInMemory: // in memory, it would block its key
		t.Due = notBefore
	default:
		t.Delay = wait
	}
}

// Departure is an open record that is about to be parked.
type Departure struct {
	// Entry is the job without its payload. In an unordered queue it lacks its key too.
	schedule.Entry
	// OnlyInLog is true if the queue will find the payload, or notice its loss, without a copy in the run.
	OnlyInLog bool
	// Errors is the result of State.Errors. The caller adds them to the payload.
	Errors []JobError

	r *record
	// head is the first open record of the key. It is r unless the job is blocked behind it. until is r's deadline.
	head  *record
	until time.Duration
}

// CanFollow reports whether d can be parked if prev is the job before it in the run, or nil. A job must not be parked
// without the first open record of its key, or it would stay on disk long after that one has been acknowledged.
func (d *Departure) CanFollow(prev *Departure) bool {
	return d.head == d.r || prev != nil && prev.head == d.head
}

// NeedsPark reports whether PlanPark may find records. If urgent is false, the caller can wait for more of them.
func (w *Schedule) NeedsPark() (needed, urgent bool) {
	needed = w.arrivals > 0
	return needed, needed && (w.arrivals >= MaxWaitingInMemory || w.s.FreeSlots() == 0 || w.s.errors.texts.bytes >= urgentErrorBytes)
}

// PlanPark returns the records that should be parked now, with those of each key in order.
func (w *Schedule) PlanPark(now time.Duration, day ident.Timestamp) (list []Departure) {
	s := w.s
	w.arrivals, w.stranded.planned = 0, w.stranded.events
	waiting := 0
	for r := s.first; r != nil; r = r.next {
		if r.phase == delayed || r.awaitsParkedJob() {
			waiting += max(s.keyChains[r.key].n, 1)
		}
	}
	shortest := MaxWaitInMemory
	if waiting > MaxWaitingInMemory || s.FreeSlots() < MaxReadAhead || s.errors.texts.bytes >= parkErrorBytes {
		shortest = minParkedWait
	}
	for r := s.first; r != nil; r = r.next {
		var due ident.Timestamp
		switch {
		case r.phase == parking:
			list = append(list, w.departure(r, r, r.due))
			continue
		case r.phase == delayed:
			due = day.Add(r.until - now + time.Microsecond - 1) // rounded up, so that the job is never early
		case r.awaitsParkedJob():
			if due = s.keyChains[r.key].recheckAt; due.Sub(day) <= minParkedWait {
				due = day.Add(overdueRecheck)
			}
		default:
			continue
		}
		for next := r; next != nil && due.Sub(day) > shortest; next = next.nextInKey {
			list = append(list, w.departure(next, r, due))
		}
	}
	return list
}

func (w *Schedule) departure(r, head *record, due ident.Timestamp) Departure {
	e := schedule.Entry{
		Position: schedule.Position{Due: due, Seq: r.turn}, Place: r.place, Key: r.key, Attempts: r.attempts, Marks: r.marks,
		HoldsKey: w.s.Ordered && r.phase != parking, Redriven: IsRedriven(r.due) || r.from != nil && r.from.redriven,
	}
	switch {
	case r.phase == blocked:
		e.Kind = schedule.Blocked
	case r.attempts > 0:
		e.Kind = schedule.Retrying
	}
	return Departure{Entry: e, OnlyInLog: !r.hasCopy() && r.origin == 0, Errors: r.errors(), r: r, head: head, until: r.until}
}

// stillWaits reports whether nothing has happened to the job since PlanPark.
func (w *Schedule) stillWaits(d *Departure) bool {
	r := d.r
	return w.s.records[r.place] == r && w.Waits(r.place) && r.until == d.until && r.attempts == d.Attempts && r.marks == d.Marks &&
		slices.Equal(r.errors(), d.Errors)
}

// CommitPark adds a run that was written with the given jobs, and removes their records from memory.
func (w *Schedule) CommitPark(list []Departure, run schedule.Run) {
	s := w.s
	parked := make([]*Departure, 0, len(list))
	var prev *Departure
	for i := range list {
		if d := &list[i]; d.CanFollow(prev) && w.stillWaits(d) {
			parked, prev = append(parked, d), d
		} else {
			run.Remove(&d.Entry)
		}
	}
	w.manifest = w.manifest.With(run)
	w.changes++
	// Go backwards, so that the head of a key leaves last and releases only records that stay.
	for i := len(parked) - 1; i >= 0; i-- {
		r := parked[i].r
		if parked[i].HoldsKey && r == parked[i].head {
			w.closeKey(r)
		}
		s.Forget(r.place)
	}
	if w.stranded.planned != w.stranded.events {
		w.outdateDueTimes() // the run may have due times from before that event
	}
}

// nextSeq returns the sequence number for an entry that does not come from an open record.
func (w *Schedule) nextSeq() uint64 {
	w.lastTurn++
	return w.lastTurn
}

// Parking returns the number of open records with a producer's delay that are about to be parked.
func (w *Schedule) Parking() int { return w.parking }

// Maintain must be called about once per second. It makes the queue try again to park the records that wait in memory, and
// check again those that wait for a job on disk. It also releases the records that became due before they could be parked:
// at once if failing is true, which means that the last write has failed.
func (w *Schedule) Maintain(now time.Duration, day ident.Timestamp, failing bool) {
	s := w.s
	if len(s.timed) > s.leased || w.parking > 0 {
		w.arrivals = max(w.arrivals, 1)
	}
	if w.parking == 0 && !s.Ordered {
		return
	}
	var due []*record
	for r := s.first; r != nil; r = r.next {
		if r.awaitsParkedJob() {
			w.recheck(r)
		}
		if late := day.Sub(r.due); r.phase == parking && (late >= maxParkingLateness || late >= 0 && failing) {
			due = append(due, r)
		}
	}
	slices.SortStableFunc(due, func(a, b *record) int { return cmp.Compare(a.due, b.due) })
	for _, r := range due {
		s.unpark(now, r.place)
	}
}

// Waits reports whether the record at p is open and neither ready nor in the hands of a consumer.
func (w *Schedule) Waits(p keyindex.Place) bool {
	r := w.s.records[p]
	return r != nil && (r.phase == parking || r.phase == delayed || r.phase == blocked)
}
