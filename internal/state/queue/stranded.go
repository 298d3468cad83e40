package queue

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/schedule"
)

// strandedJobs tracks the need to search the runs for stranded jobs. A blocked job is parked until the job that holds its key is
// due. If that one is dropped, the blocked job is stranded: it keeps the key until then, unless it gets an earlier due time.
type strandedJobs struct {
	// possible is true until a whole search has found none. It is stored.
	possible bool
	// events counts the changes that have outdated due times, and planned is its value at the last PlanPark.
	events, planned uint64
}

// StrandedAfter returns the due time beyond which a blocked job without a predecessor on disk is stranded. Others wait for an
// open record, and come back soon.
func StrandedAfter(day ident.Timestamp) ident.Timestamp { return day.Add(2 * overdueRecheck) }

// Trimmed records that a merge or a salvage has dropped jobs, which may have held any key.
func (w *Schedule) Trimmed() {
	clear(w.parkedKeys)
	w.outdateDueTimes()
}

// FollowersLeftBehind records that a job was taken before its time without all the jobs that are blocked behind it.
func (w *Schedule) FollowersLeftBehind() { w.outdateDueTimes() }

// outdateDueTimes distrusts the due times of all blocked jobs, on disk and in memory.
func (w *Schedule) outdateDueTimes() {
	if !w.s.Ordered {
		return
	}
	w.stranded.possible = true
	w.stranded.events++
	for r := w.s.first; r != nil; r = r.next {
		if r.awaitsParkedJob() {
			w.recheck(r)
		}
	}
}

// StartStrandedSearch reports whether the caller must search all keys with schedule.Manifest.FindStranded. It must then pass the
// token to FinishStrandedSearch.
func (w *Schedule) StartStrandedSearch() (token uint64, needed bool) {
	return w.stranded.events, w.stranded.possible
}

// Unstrand applies an edit that removes stranded jobs, and adds the run that has them with their new due times. Other jobs may
// have been parked behind them meanwhile, so another search follows.
func (w *Schedule) Unstrand(e schedule.Edit, run schedule.Run) {
	w.Apply(e)
	w.manifest = w.manifest.With(run)
	w.outdateDueTimes()
}

// FinishStrandedSearch ends the need for searches, unless something has happened since this one began.
func (w *Schedule) FinishStrandedSearch(token uint64) {
	w.stranded.possible = w.stranded.events != token
}
