package topics

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/pacer"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// This file executes the compaction of caches and counters. The leader state machine plans the steps; the code
// here does the I/O, for one range at a time and at the rate that compactionPace sets.
//
// A compaction reads the oldest sealed segments without the range lock. It then takes the lock briefly to
// append copies of the records that are still live, so no write can come between the liveness check and the
// copy. Once the copies are committed, the segments are trimmed from the log. The job is bound to one leader
// epoch and is abandoned if that changes.

// rangeCompaction runs the background jobs that compact one range, one at a time. Its state is protected by the range lock.
type rangeCompaction struct {
	r *Range

	running bool
	// rerun is set if a full compaction was requested while a job was running.
	rerun bool
	// lastWarning is when a failure was last logged.
	lastWarning time.Time
	// backlog is the range's contribution to compactionPace.backlog while it has a job.
	backlog int64
	// rescueFailingSince is when the attempts to copy the open jobs of queues began to fail, and lastRescue is the time of
	// the last failure. Only the job uses them, without the lock.
	rescueFailingSince, lastRescue time.Time
}

// maintain starts the background work that a range with a key index needs: removing obsolete keys from the
// index, trimming compacted segments, or compacting. It reports whether any such work is running or pending.
// The caller must hold the range lock.
func (c *rangeCompaction) maintain(t *catalog.Topic) bool {
	// Reading the readers' holds takes I/O, so this plan ignores them. The job plans again, and reports the backlog if the
	// topic has holds.
	plan := c.r.leader.PlanUpkeep(t, nil)
	switch {
	case c.running:
	case plan.Do == leader.NoUpkeep:
		return false
	case plan.Do == leader.Wait:
		return true // check again on the next maintenance tick
	case plan.Do == leader.SweepKeys:
		c.runJob(c.sweepKeys)
	default:
		c.runJob(c.compactAsPlanned)
	}
	if c.running && t.Settings.RetentionHoldBytes == 0 {
		c.r.b.pace.report(&c.backlog, plan.Backlog)
	}
	return true
}

// sweepKeys removes from the index the keys that were trimmed or that moved to another range in a split. It
// releases the range lock between steps.
func (c *rangeCompaction) sweepKeys(context.Context) error {
	for more := true; more; {
		part := c.r.lock()
		more = c.r.leader.Sweep()
		part.FlushAndUnlock()
	}
	return nil
}

// compactAsPlanned rolls the open segment and compacts the log, as far as that is worthwhile and readers allow it.
func (c *rangeCompaction) compactAsPlanned(ctx context.Context) error {
	plan, err := c.planWithHolds(ctx)
	if err == nil && plan.Do == leader.Roll {
		if err = c.r.rollOpen(ctx); err == nil {
			plan, err = c.planWithHolds(ctx)
		}
	}
	if err != nil || plan.Do == leader.NoUpkeep || plan.Do == leader.Wait {
		return err
	}
	return c.compactThrough(ctx, plan.Through)
}

func (c *rangeCompaction) planWithHolds(ctx context.Context) (leader.Plan, error) {
	r := c.r
	holds, err := r.t.CompactionHolds(ctx)
	if err != nil {
		return leader.Plan{}, err
	}
	part, err := r.lockWritable(ctx, 0)
	if err != nil {
		return leader.Plan{}, err
	}
	defer part.FlushAndUnlock()
	plan := r.leader.PlanUpkeep(r.t.Info(), holds)
	r.b.pace.report(&c.backlog, plan.Backlog)
	return plan, nil
}

// compactNow starts a background compaction of the whole range that skips the grace period for readers. It still
// respects compact-after and retention-hold-bytes, which are promises to readers. The caller must hold the range lock.
func (c *rangeCompaction) compactNow() {
	r := c.r
	c.runJob(func(ctx context.Context) error {
		if err := r.rollOpen(ctx); err != nil {
			return err
		}
		part := r.lock()
		r.leader.SkipGrace()
		part.FlushAndUnlock()
		return c.compactThrough(ctx, endOf(r.id))
	})
}

// endOf returns a location after all records of a range.
func endOf(id ident.RangeID) keyindex.Place { return keyindex.Place{Range: id, Offset: math.MaxInt64} }

// runJob runs work in a goroutine, unless the range already has a job. Jobs of different ranges are
// serialized by compactionSem. The caller must hold the range lock.
func (c *rangeCompaction) runJob(work func(context.Context) error) {
	r := c.r
	if c.running {
		return
	}
	c.running = r.b.Spawn(func() {
		err := r.b.compactionSem.Acquire(r.b.ctx, 1)
		if err == nil {
			err = work(r.b.ctx)
			r.b.compactionSem.Release(1)
		}
		part := r.lock()
		defer part.FlushAndUnlock()
		r.b.pace.report(&c.backlog, 0)
		if c.running = false; c.rerun {
			c.rerun = false
			c.compactNow()
		}
		if status.CodeOf(err) == status.DiskFull {
			rangeDisk{r}.yieldIfFull()
		}
		expected := err == nil || errors.Is(err, leader.ErrInterrupted) || errors.Is(err, leader.ErrMoved) ||
			r.t.gone.Load() != nil || r.b.ctx.Err() != nil
		if !expected && time.Since(c.lastWarning) > time.Minute {
			c.lastWarning = time.Now()
			r.b.log.Warn("compaction failed", "topic", r.t.name, "range", r.id, "err", err)
		}
	})
}

// compactThrough copies the live records out of sealed segments and trims the emptied segments. It works
// through the range's ancestors and then the range itself, and stops at the given location. If that is zero, it
// copies nothing.
func (c *rangeCompaction) compactThrough(ctx context.Context, end keyindex.Place) error {
	r := c.r
	holds, err := r.t.CompactionHolds(ctx)
	if err != nil {
		return err
	}
	part, err := r.lockWritable(ctx, 0)
	if err != nil {
		return err
	}
	run := compactor{Compaction: r.leader.CompactThrough(end), r: r, epoch: part.Epoch(), window: semaphore.NewWeighted(maxCopyWindow), pacer: pacer.New(r.b.pace.rate(), compactBurst)}
	run.SetHolds(holds)
	part.FlushAndUnlock()
	run.ctx, run.fail = context.WithCancelCause(ctx)
	defer run.fail(nil)
	for {
		more, err := run.step()
		if err != nil {
			return cmp.Or(context.Cause(run.ctx), err)
		}
		if !more {
			return nil
		}
	}
}

// ForgetTrimmed refreshes the topic and tells the range's key index which segments have been trimmed.
func (r *Range) ForgetTrimmed() {
	r.t.Refresh()
	part := r.lock()
	defer part.FlushAndUnlock()
	if keys := r.leader.Keys(); keys != nil {
		keys.Forget(r.t.Info())
	}
}
