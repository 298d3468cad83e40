package queues

import (
	"context"

	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/state/schedule"
)

// unblocker makes the blocked jobs in runs due once the job that held their key has been removed. It moves them to a new
// run and not into memory, because there can be more of them than the window holds.
type unblocker struct {
	q      *instance
	runs   *runStore
	merger *merger
}

// needed reports whether unblock has work to do. The caller must hold q.mu.
func (ub *unblocker) needed() bool {
	_, needed := ub.q.state.Schedule.StartStrandedSearch()
	return needed
}

// unblock searches all keys once.
func (ub *unblocker) unblock(ctx context.Context) error {
	q := ub.q
	q.mu.Lock()
	token, _ := q.state.Schedule.StartStrandedSearch()
	q.mu.Unlock()
	for s := (schedule.Stranded{More: true}); s.More; {
		err := ub.runs.withManifest(ctx, func(m schedule.Manifest, src schedule.Source) (err error) {
			if s, err = m.FindStranded(src, s.Next, rq.StrandedAfter(q.b.Now())); err != nil || len(s.Entries) == 0 {
				return err
			}
			return ub.makeDue(ctx, &s)
		})
		if err != nil {
			return err
		}
		ub.merger.mergeSmallRuns()
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.state.Schedule.FinishStrandedSearch(token)
	q.own.MarkUnsaved()
	return nil
}

// makeDue rewrites the jobs. That needs no lasting space, so it is not charged to the quota.
func (ub *unblocker) makeDue(ctx context.Context, s *schedule.Stranded) error {
	q, now := ub.q, ub.q.b.Now()
	for i := range s.Entries {
		s.Entries[i].Due = now
	}
	q.erased.Load().stripPayloads(s.Entries)
	var run schedule.Run
	return ub.runs.write(ctx, func(sink schedule.Sink, id schedule.RunID) (err error) {
		run, err = schedule.Write(sink, id, s.Entries)
		return err
	}, func() error {
		q.mu.Lock()
		defer q.mu.Unlock()
		if err := q.own.Err(); err != nil {
			return err
		}
		q.state.Schedule.Unstrand(s.Edit, run)
		q.own.MarkUnsaved()
		q.notify()
		return nil
	})
}
