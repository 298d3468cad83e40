package queue

import "github.com/quirelog/quire/internal/state/schedule"

// PlanImport completes the entries of jobs from a backup, whose order becomes that of each key's deliveries. HoldsKey must be set as
// if the queue were ordered.
func (w *Schedule) PlanImport(entries []schedule.Entry) {
	for i := range entries {
		e := &entries[i]
		e.Seq, e.HoldsKey = w.nextSeq(), e.HoldsKey && w.s.Ordered
		if e.Attempts > 0 {
			e.Kind = schedule.Retrying
		}
	}
}

// CommitImport adds the run that was written with the entries of PlanImport.
func (w *Schedule) CommitImport(run schedule.Run) { w.CommitIntake(nil, run) }
