package queue

import (
	"cmp"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/schedule"
)

// recallReserve is the part of the window that the log reader leaves to jobs from the schedule. Without it, the records
// behind a job on disk could fill the window and keep that job out.
const recallReserve = 256

// Schedule moves waiting jobs between a queue's memory and its runs on disk (Q5), so that they do not count towards Window.
//
// A job is parked in two steps. PlanPark lists it, and the caller writes a run. The job stays an open record meanwhile, so
// it can become due or be removed, and a failed write loses nothing. CommitPark then adds the run and removes the records.
// Recall does the reverse for jobs that are due. Each step changes the manifest and the records together, and one write
// stores both, so every stored state has each job exactly once.
//
// In an ordered queue a parked job still holds its key; see keyGate.
type Schedule struct {
	s *State
	// Migrated is true once the inbox has no delayed job of an older release left to take in.
	Migrated bool
	// Stores has a bit for each store that may hold pages of this queue or shard. It must be durable before the first is
	// written, so that a sweep finds the pages of a run that was never committed.
	Stores uint64
	// Superseded lists the keys of the inbox whose jobs are in runs or finished. The caller deletes them once the state is
	// durable.
	Superseded []KeyedCopy

	manifest schedule.Manifest
	// lastTurn is the highest record.turn so far.
	lastTurn uint64
	// changes counts the events that can make a page unnecessary.
	changes uint64
	// arrivals counts the records that have begun to wait since the last PlanPark.
	arrivals int
	// parking counts the open records in that phase, recalled those that came from a run, and untried those of them that
	// have been ready ever since.
	parking, recalled, untried int
	// recalling is true from Dispatcher.StartRecall to EndRecall.
	recalling bool

	// unchecked lists the records with gateUnchecked, and possibly some that no longer have it.
	unchecked []*record
	// failedCheck describes the last check that could not read a page.
	failedCheck struct {
		records uint64
		err     error
		at      ident.Timestamp
	}
	// parkedKeys holds the keys whose further records must stay in the log until a parked job of theirs is recalled.
	parkedKeys map[uint64]bool
	stranded   strandedJobs
}

// provenance describes an open record that came from a run.
type provenance struct {
	// ref names the page with the payload. It is zero if only the log has that.
	ref      schedule.Ref
	due      ident.Timestamp
	redriven bool
}

// hasCopy reports whether the record's payload is stored apart from the log.
func (r *record) hasCopy() bool {
	return r.hasKey() || r.from != nil && r.from.ref != schedule.Ref{}
}

// Manifest returns the runs. They do not include any open record.
func (w *Schedule) Manifest() schedule.Manifest { return w.manifest }

// Len returns the number of jobs that wait on disk, in runs or in the inbox.
func (w *Schedule) Len() uint64 { return w.manifest.Counts().Total() + w.s.Scheduled }

// Changes returns a number that increases whenever a page may have become unnecessary.
func (w *Schedule) Changes() uint64 { return w.changes }

// Apply applies an edit that moves no job into memory.
func (w *Schedule) Apply(e schedule.Edit) {
	w.manifest = w.manifest.Apply(e)
	w.changes++
}

// Copy returns the page that has the payload of the open record at p, or zero if there is none. It also reports whether
// the record is a former dead letter.
func (w *Schedule) Copy(p keyindex.Place) (_ schedule.Ref, redriven bool) {
	if r := w.s.records[p]; r != nil && r.from != nil {
		return r.from.ref, r.from.redriven
	}
	return schedule.Ref{}, false
}

// Copies returns the pages with the payloads of the open records that have failed before, except for former dead letters.
func (w *Schedule) Copies() (places []keyindex.Place, pages []schedule.Ref) {
	for r := w.s.first; r != nil; r = r.next {
		if r.from != nil && r.from.ref != (schedule.Ref{}) && !r.from.redriven && r.attempts > 0 {
			places, pages = append(places, r.place), append(pages, r.from.ref)
		}
	}
	return places, pages
}

// DropCopies makes the matching open records read their payloads from the log, so that their pages can be deleted. A
// former dead letter keeps its copy.
func (w *Schedule) DropCopies(matches func(keyindex.Place) bool) {
	for r := w.s.first; r != nil; r = r.next {
		if r.from != nil && !r.from.redriven && matches(r.place) {
			r.from.ref = schedule.Ref{}
			w.changes++
		}
	}
}

// DropPage makes the open records whose payloads were in a lost page read them from the log.
func (w *Schedule) DropPage(ref schedule.Ref) {
	for r := w.s.first; r != nil; r = r.next {
		if r.from != nil && r.from.ref == ref {
			r.from.ref = schedule.Ref{}
			w.changes++
		}
	}
}

// Needed returns a function that reports whether the state, as it is now, needs a page. A page that is not needed never
// becomes needed again, unless its run is still being written.
func (w *Schedule) Needed() func(schedule.PageID) bool {
	m, refs := w.manifest, map[schedule.Ref]bool{}
	for r := w.s.first; r != nil && w.recalled > 0; r = r.next {
		if r.from != nil && r.from.ref != (schedule.Ref{}) {
			refs[r.from.ref] = true
		}
	}
	return func(id schedule.PageID) bool { return refs[id.Ref()] || m.Needs(id) }
}

// Recall opens the items that an edit takes out of the schedule. They are due now.
func (w *Schedule) Recall(now time.Duration, items []schedule.Item, e schedule.Edit) {
	s := w.s
	if w.Apply(e); len(items) > 0 {
		s.Pin() // undoing an earlier read would lose these records
	}
	var holders, others []*record
	for i := range items {
		item := &items[i]
		r := &record{
			place: item.Place, attempts: item.Attempts, marks: item.Marks, from: &provenance{due: item.Due, redriven: item.Redriven},
			releasedAt: now, // a redrive may have started the attempts anew, so no earlier receipt must match
		}
		if item.Size > 0 {
			r.from.ref = item.Ref
		}
		if s.Ordered {
			r.key = item.Key
		}
		if !s.Ordered || !item.HoldsKey {
			others = append(others, r)
			continue
		}
		r.turn = item.Seq
		holders = append(w.displaceAfter(holders, r), r)
		delete(w.parkedKeys, r.key)
	}
	slices.SortFunc(holders, func(a, b *record) int { return cmp.Compare(a.turn, b.turn) })
	for _, r := range append(holders, others...) {
		if s.add(r, now, 0); s.records[r.place] == r && r.from != nil && r.phase == ready {
			r.untried = true
			w.untried++
		}
	}
}

// EndRecall ends the work that Dispatcher.StartRecall has requested.
func (w *Schedule) EndRecall() { w.recalling = false }

// opened is called for each record that is added to the queue, before it is filed.
func (w *Schedule) opened(r *record) {
	if r.turn == 0 {
		w.lastTurn++
		r.turn = w.lastTurn
	}
	if r.from != nil {
		w.recalled++
	}
	if r.phase == parking {
		w.parking++
		w.arrivals++
	}
	if w.mayBeHeld(r) {
		w.requestCheck(r)
	}
}

// tried is called when a record is leased or leaves the queue.
func (w *Schedule) tried(r *record) {
	if r.untried {
		r.untried = false
		w.untried--
	}
}

// closed is called for each record that leaves the queue.
func (w *Schedule) closed(r *record) {
	if w.tried(r); r.from != nil {
		w.recalled--
		w.changes++
	}
	if r.phase == parking {
		w.parking--
	}
	if r.hasKey() {
		w.Supersede(KeyedCopy{r.place, r.due})
	}
}

// reserve returns the number of slots in the window that only recalled jobs may use.
func (w *Schedule) reserve() int {
	if w.manifest.HoldsKeys() {
		return recallReserve
	}
	return 0
}

// room returns how many more jobs may be recalled, given the slots that a fetch in flight has reserved. Recalled jobs that
// wait for a consumer or for their key get half of the window, so that they cannot keep new records out.
func (w *Schedule) room(reserved int) int {
	if w.s.reordering {
		return 0
	}
	return max(min(Window-w.s.Open()-reserved, Window/2-w.recalled+w.s.Leased()), 0)
}

// reset drops all runs. Dying records keep their payloads.
func (w *Schedule) reset() {
	w.manifest, w.Superseded, w.parkedKeys = schedule.Manifest{}, nil, nil
}

// narrow keeps the jobs of one shard; see State.narrow.
func (w *Schedule) narrow(l Layout) {
	switch {
	case l.ByKey:
		next := Part{l.Number + 1, l.Of}
		w.manifest = w.manifest.Narrow(schedule.Share{First: uint8(l.firstSlot()), Width: uint8(next.firstSlot() - l.firstSlot())})
	case l.Number > 0:
		w.manifest = schedule.Manifest{}
	}
	if l.Number > 0 {
		w.Stores = 0
	}
}
