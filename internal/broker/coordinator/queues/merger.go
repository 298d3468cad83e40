package queues

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/quirelog/quire/internal/state/schedule"
)

const (
	// maxLargeMerges limits the merges that a broker runs at a time, apart from quick ones. Each needs a few pages of memory.
	maxLargeMerges = 2
	// unmergeableFor is how long a run is left alone after a merge could not read it.
	unmergeableFor = 30 * time.Second
)

// merger merges a queue's runs, which keeps them few. A merge also drops trimmed and removed jobs, gives a shard its own
// runs, and moves runs to the side store of a queue that has moved.
type merger struct {
	q    *instance
	runs *runStore
	// unreadable holds the runs that a merge has failed to read, and when. It is guarded by q.mu.
	unreadable map[schedule.RunID]time.Time
}

// mergeSmallRuns does all quick merges. After a failure, the next call tries again.
func (mg *merger) mergeSmallRuns() { _ = mg.mergeAll(mg.q.env.Ctx, true) }

// mergeAll merges runs for as long as there is a merge of the given kind.
func (mg *merger) mergeAll(ctx context.Context, quick bool) error {
	for {
		merged, err := mg.mergeOnce(ctx, quick)
		if !merged || err != nil && !errors.Is(err, schedule.ErrOvertaken) {
			return pageFailure(err)
		}
	}
}

// plan returns the next merge, or nil. The caller must hold q.mu.
func (mg *merger) plan(quick bool) *schedule.Merge {
	q, m := mg.q, mg.q.state.Schedule.Manifest()
	if m.Runs() == 0 || q.own.Err() != nil || q.state.Deleting {
		return nil
	}
	maps.DeleteFunc(mg.unreadable, func(_ schedule.RunID, at time.Time) bool { return time.Since(at) >= unmergeableFor })
	return m.PlanMerge(schedule.MergeConditions{
		Quick: quick, Store: q.own.StoreNumber, Trimmed: q.b.TrimFilter(q.topic),
		Skip: func(id schedule.RunID) bool { return mg.runs.busy[id] || !mg.unreadable[id].IsZero() },
	})
}

func (mg *merger) mergeOnce(ctx context.Context, quick bool) (merged bool, err error) {
	q := mg.q
	if !quick {
		if err := q.svc.largeMerges.lock(ctx); err != nil {
			return false, err
		}
		defer q.svc.largeMerges.unlock()
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	g := mg.plan(quick)
	if g == nil {
		return false, nil
	}
	for _, id := range g.Sources() {
		mg.runs.busy[id] = true
		defer delete(mg.runs.busy, id)
	}
	q.unlocked(func() {
		err = mg.runs.write(ctx, func(sink schedule.Sink, id schedule.RunID) error {
			return g.Write(mg.runs.uncachedSource(ctx), sink, id)
		}, func() error { return mg.commit(ctx, g) })
	})
	if id := g.Unreadable(); id != 0 {
		mg.unreadable[id] = time.Now()
	}
	q.state.Schedule.Apply(schedule.Edit{}) // requests a sweep, which may have spared the sources so far
	return true, err
}

func (mg *merger) commit(ctx context.Context, g *schedule.Merge) error {
	q := mg.q
	return mg.runs.withManifest(ctx, func(m schedule.Manifest, _ schedule.Source) error {
		edit, trimmed, err := g.Finish(mg.runs.plainSource(ctx), m)
		if err != nil {
			return err
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		if err := q.own.Err(); err != nil {
			return err
		}
		if q.state.Schedule.Apply(edit); trimmed > 0 {
			q.state.Schedule.Trimmed()
			q.countMissed(trimmed)
		}
		q.own.MarkUnsaved()
		q.notify()
		return nil
	})
}
