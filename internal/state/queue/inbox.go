package queue

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/schedule"
)

// A redrive stores each job under a key of its own, and older releases did so with delayed jobs. These keys are the queue's inbox.
// The caller reads them, and moves their jobs into a run with PlanIntake and CommitIntake.
//
// An open record has a key only if an older release has opened it, or if there was no space for a run. It then keeps its attempts and
// its lease, and the key holds its payload. Whatever closes the record supersedes the key, in the same write of the state.

// KeyedCopy identifies a key of the inbox.
type KeyedCopy struct {
	Place keyindex.Place
	Due   ident.Timestamp
}

// newJobs filters entries from the inbox, and keeps the jobs that the queue has not taken in yet.
func (w *Schedule) newJobs(found []schedule.Entry) []schedule.Entry {
	superseded := make(map[KeyedCopy]bool, len(w.Superseded))
	for _, c := range w.Superseded {
		superseded[c] = true
	}
	return slices.DeleteFunc(slices.Clone(found), func(e schedule.Entry) bool {
		return superseded[KeyedCopy{e.Place, e.Due}] || w.s.Due(e.Place) == e.Due
	})
}

// PlanIntake returns the entries for a run, and their keys. found has the due times of the keys. A redriven job is due now, so that
// its age counts from its redrive.
func (w *Schedule) PlanIntake(day ident.Timestamp, found []schedule.Entry) (entries []schedule.Entry, keys []KeyedCopy) {
	entries = w.newJobs(found)
	for i := range entries {
		e := &entries[i]
		keys = append(keys, KeyedCopy{e.Place, e.Due})
		if e.Seq = w.nextSeq(); e.Redriven {
			e.Due = day
		}
	}
	return entries, keys
}

// CommitIntake adds the run that was written with the result of PlanIntake, and supersedes the keys.
func (w *Schedule) CommitIntake(keys []KeyedCopy, run schedule.Run) {
	w.manifest = w.manifest.With(run)
	w.changes++
	w.Superseded = append(w.Superseded, keys...)
	w.s.Scheduled -= min(w.s.Scheduled, uint64(len(keys)))
}

// OpenKeyed opens up to room of the jobs that are due, without a run, and returns their number.
func (w *Schedule) OpenKeyed(now time.Duration, day ident.Timestamp, found []schedule.Entry, room int) (opened int) {
	s := w.s
	for _, e := range w.newJobs(found) {
		if opened == room || e.Due > day || s.Has(e.Place) {
			continue
		}
		r := &record{place: e.Place, due: e.Due}
		if s.Ordered {
			r.key = e.Key
		}
		if e.Redriven {
			s.markDue(r, now)
		}
		s.Pin() // undoing an earlier read would lose this record
		s.add(r, now, 0)
		s.Scheduled -= min(s.Scheduled, 1)
		opened++
	}
	return opened
}

// Supersede lists the key of a job that is finished, and is not open.
func (w *Schedule) Supersede(c KeyedCopy) { w.Superseded = append(w.Superseded, c) }

// KeysDeleted removes the first n keys from Superseded.
func (w *Schedule) KeysDeleted(n int) { w.Superseded = append([]KeyedCopy(nil), w.Superseded[n:]...) }

// Due returns the due time in the key of the open record at p, or 0 if it has no key.
func (s *State) Due(p keyindex.Place) ident.Timestamp {
	if r := s.records[p]; r != nil && r.hasKey() {
		return r.due
	}
	return 0
}

func (r *record) hasKey() bool { return r.due > 0 && r.phase != parking }

// redirectParking is the last step of loading a state. An older release may have been copying a parking record to a key. The record
// goes into a run now, so that key is superseded, whether it was written or not.
func (w *Schedule) redirectParking() {
	for r := w.s.first; r != nil && w.parking > 0; r = r.next {
		if r.phase == parking && !r.boundForRun {
			w.Supersede(KeyedCopy{r.place, r.due})
		}
	}
}
