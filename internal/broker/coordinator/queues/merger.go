package queues

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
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
	// held lists the runs that must not be merged now. It is guarded by q.mu.
	held []schedule.RunID
}

// mergeSmallRuns does all quick merges. After a failure, the next call tries again.
func (mg *merger) mergeSmallRuns() { _ = mg.mergeAll(mg.q.env.Ctx, true) }

// mergeAll merges runs for as long as there is a merge of the given kind.
func (mg *merger) mergeAll(ctx context.Context, quick bool) error {
	for {
		merged, err := mg.mergeOnce(ctx, quick, func() *schedule.Merge { return mg.plan(quick) })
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
		Skip: func(id schedule.RunID) bool { return mg.isTaken(id) || !mg.unreadable[id].IsZero() },
	})
}

// isTaken reports whether a merge of a run has to wait. The caller must hold q.mu.
func (mg *merger) isTaken(id schedule.RunID) bool {
	return mg.runs.busy[id] || slices.Contains(mg.held, id)
}

// rewrite returns once a run has been replaced. Unless another merge does that, the entries that match drop, which may be nil, count as
// missed.
func (mg *merger) rewrite(ctx context.Context, id schedule.RunID, drop func(*schedule.Entry) bool) error {
	for exists := true; exists; {
		merged, err := mg.mergeOnce(ctx, false, func() *schedule.Merge {
			g := mg.q.state.Schedule.Manifest().PlanRewrite(id)
			if exists = g != nil; !exists || mg.isTaken(id) {
				return nil
			}
			if drop != nil {
				g.Drop(drop)
			}
			return g
		})
		if err == nil && exists && !merged {
			err = mg.q.env.Await(ctx, nil, coord.PollInterval)
		}
		if err != nil && !errors.Is(err, schedule.ErrOvertaken) {
			return pageFailure(err)
		}
	}
	return nil
}

// without calls f while none of the runs that exist now is being merged. Calls must not overlap.
func (mg *merger) without(ctx context.Context, f func(context.Context) error) (err error) {
	q := mg.q
	q.mu.Lock()
	defer q.mu.Unlock()
	mg.held = slices.AppendSeq(q.state.Schedule.Manifest().RunIDs(), maps.Keys(mg.runs.busy))
	defer func() { mg.held = nil }()
	for slices.ContainsFunc(mg.held, func(id schedule.RunID) bool { return mg.runs.busy[id] }) {
		if err := q.awaitChange(ctx, coord.PollInterval); err != nil {
			return err
		}
	}
	q.unlocked(func() { err = f(ctx) })
	return err
}

// mergeOnce performs the merge that plan returns, if any. plan is called with q.mu held.
func (mg *merger) mergeOnce(ctx context.Context, quick bool, plan func() *schedule.Merge) (merged bool, err error) {
	q := mg.q
	if !quick {
		if err := q.svc.largeMerges.lock(ctx); err != nil {
			return false, err
		}
		defer q.svc.largeMerges.unlock()
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	g := plan()
	if g == nil {
		return false, nil
	}
	if erased := q.erased.Load(); erased != nil {
		g.Drop(erased.hasEntry)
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
