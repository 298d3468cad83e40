package topics

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/replication/replica"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/storage"
)

// This file executes the compaction of caches and counters. The leader state machine plans the steps; the code
// here does the I/O, for one range at a time and at the rate that compactionPace sets.
//
// A compaction reads the oldest sealed segments without the range lock. It then takes the lock briefly to
// append copies of the records that are still live, so no write can come between the liveness check and the
// copy. Once the copies are committed, the segments are trimmed from the log. The job is bound to one leader
// epoch and is abandoned if that changes.

// compactionReadBytes is the approximate size of one read from a segment being compacted.
const compactionReadBytes = 256 << 10

// compaction is the state of a range's background compaction job. It is protected by the range lock.
type compaction struct {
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
	erasure                        rangeErasure
}

// maintainKeys starts the background work that a range with a key index needs: removing obsolete keys from the
// index, trimming compacted segments, or compacting. It reports whether any such work is running or pending.
// The caller must hold the range lock.
func (r *Range) maintainKeys(t *catalog.Topic) bool {
	// Reading the readers' holds takes I/O, so this plan ignores them. The job plans again, and reports the backlog if the
	// topic has holds.
	plan := r.PlanUpkeep(t, nil)
	switch {
	case r.compaction.running:
	case plan.Do == leader.NoUpkeep:
		return false
	case plan.Do == leader.Wait:
		return true // check again on the next maintenance tick
	case plan.Do == leader.SweepKeys:
		r.runCompactionJob(r.sweepKeys)
	default:
		r.runCompactionJob(r.compactAsPlanned)
	}
	if r.compaction.running && t.Settings.RetentionHoldBytes == 0 {
		r.b.pace.report(&r.compaction.backlog, plan.Backlog)
	}
	return true
}

// sweepKeys removes from the index the keys that were trimmed or that moved to another range in a split. It
// releases the range lock between steps.
func (r *Range) sweepKeys(context.Context) error {
	for more := true; more; {
		part := r.lock()
		more = r.Sweep()
		part.FlushAndUnlock()
	}
	return nil
}

// compactAsPlanned rolls the open segment and compacts the log, as far as that is worthwhile and readers allow it.
func (r *Range) compactAsPlanned(ctx context.Context) error {
	plan, err := r.planWithHolds(ctx)
	if err == nil && plan.Do == leader.Roll {
		if err = r.rollOpen(ctx); err == nil {
			plan, err = r.planWithHolds(ctx)
		}
	}
	if err != nil || plan.Do == leader.NoUpkeep || plan.Do == leader.Wait {
		return err
	}
	return r.compactThrough(ctx, plan.Through)
}

func (r *Range) planWithHolds(ctx context.Context) (leader.Plan, error) {
	holds, err := r.t.compactionHolds(ctx)
	if err != nil {
		return leader.Plan{}, err
	}
	part, err := r.lockWritable(ctx, 0)
	if err != nil {
		return leader.Plan{}, err
	}
	defer part.FlushAndUnlock()
	plan := r.PlanUpkeep(r.t.Info(), holds)
	r.b.pace.report(&r.compaction.backlog, plan.Backlog)
	return plan, nil
}

// compactNow starts a background compaction of the whole range that skips the grace period for readers. It still
// respects compact-after and retention-hold-bytes, which are promises to readers. The caller must hold the range lock.
func (r *Range) compactNow() {
	r.runCompactionJob(func(ctx context.Context) error {
		if err := r.rollOpen(ctx); err != nil {
			return err
		}
		part := r.lock()
		r.SkipGrace()
		part.FlushAndUnlock()
		return r.compactThrough(ctx, endOf(r.id))
	})
}

// endOf returns a location after all records of a range.
func endOf(id ident.RangeID) keyindex.Place { return keyindex.Place{Range: id, Offset: math.MaxInt64} }

// rollOpen seals the open segment unless it is empty. Unlike rollNow, it does not reacquire leadership if
// another process has taken over.
func (r *Range) rollOpen(ctx context.Context) error {
	part, err := r.lockWritable(ctx, 0)
	if err != nil {
		return err
	}
	open, tail, _ := part.Committed()
	for now := open; now.ID == open.ID && tail.End > open.Base; now, _, _ = part.Committed() {
		moved := r.watchState()
		r.RollSegment(leader.Full)
		part.FlushAndUnlock()
		if err := r.WaitForChange(ctx, moved); err != nil {
			return err
		}
		if part, err = r.lockWritable(ctx, 0); err != nil {
			return err
		}
	}
	part.FlushAndUnlock()
	return nil
}

// runCompactionJob runs work in a goroutine, unless the range already has a job. Jobs of different ranges are
// serialized by compactionSem. The caller must hold the range lock.
func (r *Range) runCompactionJob(work func(context.Context) error) {
	if r.compaction.running {
		return
	}
	r.compaction.running = r.b.Spawn(func() {
		err := r.b.compactionSem.Acquire(r.b.ctx, 1)
		if err == nil {
			err = work(r.b.ctx)
			r.b.compactionSem.Release(1)
		}
		part := r.lock()
		defer part.FlushAndUnlock()
		r.b.pace.report(&r.compaction.backlog, 0)
		if r.compaction.running = false; r.compaction.rerun {
			r.compaction.rerun = false
			r.compactNow()
		}
		expected := err == nil || errors.Is(err, leader.ErrInterrupted) || errors.Is(err, leader.ErrMoved) ||
			r.t.gone.Load() != nil || r.b.ctx.Err() != nil
		if !expected && time.Since(r.compaction.lastWarning) > time.Minute {
			r.compaction.lastWarning = time.Now()
			r.b.log.Warn("compaction failed", "topic", r.t.name, "range", r.id, "err", err)
		}
	})
}

// lockWritable waits until the range accepts appends and, if the topic is read by key, has a key index. It returns
// with the range lock held, or returns leader.ErrInterrupted if this process is no longer the leader, if epoch is
// nonzero and not the current one, or after a timeout, because other ranges are waiting to be compacted.
func (r *Range) lockWritable(ctx context.Context, epoch ident.Epoch) (*replica.Driver, error) {
	for began := time.Now(); time.Since(began) < leader.AppendTimeout; {
		part := r.lock()
		switch state := part.State(); {
		case r.Ended() != nil, state == quorum.Idle, state == quorum.Ended, epoch != 0 && part.Epoch() != epoch:
			part.FlushAndUnlock()
			return nil, leader.ErrInterrupted
		case r.Serves() && (r.Keys() != nil || !r.t.Info().ReadByKey()):
			return part, nil
		}
		moved := r.watchState()
		part.FlushAndUnlock()
		if err := r.WaitForChange(ctx, moved); err != nil {
			return nil, err
		}
	}
	return nil, leader.ErrInterrupted
}

// compactor executes one compaction of a range.
type compactor struct {
	*leader.Compaction
	r      *Range
	ctx    context.Context
	fail   context.CancelCauseFunc // cancels ctx
	epoch  ident.Epoch
	window *semaphore.Weighted // limits the bytes that compaction has appended but not yet committed

	sources    []keyindex.Source // readers for the batches being copied; reused
	nextReadAt time.Time         // earliest time that the rate limit allows for the next read
}

// compactThrough copies the live records out of sealed segments and trims the emptied segments. It works
// through the range's ancestors and then the range itself, and stops at the given location. If that is zero, it
// copies nothing.
func (r *Range) compactThrough(ctx context.Context, end keyindex.Place) error {
	holds, err := r.t.compactionHolds(ctx)
	if err != nil {
		return err
	}
	part, err := r.lockWritable(ctx, 0)
	if err != nil {
		return err
	}
	c := compactor{Compaction: r.CompactThrough(end), r: r, epoch: part.Epoch(), window: semaphore.NewWeighted(maxCopyWindow), nextReadAt: time.Now()}
	c.SetHolds(holds)
	part.FlushAndUnlock()
	c.ctx, c.fail = context.WithCancelCause(ctx)
	defer c.fail(nil)
	for {
		more, err := c.step()
		if err != nil {
			return cmp.Or(context.Cause(c.ctx), err)
		}
		if !more {
			return nil
		}
	}
}

// step executes the next step of the compaction. It returns false when the compaction is finished.
func (c *compactor) step() (bool, error) {
	part, err := c.r.lockWritable(c.ctx, c.epoch)
	if err != nil {
		return false, err
	}
	next, err := c.Next()
	committed := make(chan error, 1)
	if err == nil && next.Do == leader.Commit {
		c.r.OnceCommitted(func(err error) { committed <- err })
	}
	part.FlushAndUnlock()
	if err != nil {
		return false, err
	}
	switch next.Do {
	case leader.Commit:
		err = waitFor(c.ctx, committed)
	case leader.Copy:
		err = c.copy(&next)
	case leader.Trim:
		err = c.trim(&next)
	}
	return next.Do != leader.Finished, err
}

// trim deletes compacted segments, unless a reader that was created or reset during the compaction holds them.
func (c *compactor) trim(next *leader.Step) error {
	holds, err := c.r.t.compactionHolds(c.ctx)
	if err != nil {
		return err
	}
	if c.SetHolds(holds); holds.Keeps(next.Range, next.To) {
		return nil // the next step respects the new holds
	}
	some, err := c.r.trimRange(c.ctx, next.Range, next.To)
	c.Trimmed(some)
	return err
}

// copy reads one chunk of a sealed segment and appends copies of its live records.
func (c *compactor) copy(next *leader.Step) error {
	log, err := c.sealedSegment(next)
	if err != nil {
		return err
	}
	list, err := log.Read(next.From, storage.Limit{Bytes: compactionReadBytes, Records: int(next.To - next.From)})
	if err == nil && len(list.List) == 0 {
		err = logreader.ErrShortReplica
	}
	if err != nil {
		return err
	}
	defer list.Release() // c.sources points into these batches, so keep them until the function returns
	for len(c.sources) < len(list.List) {
		c.sources = append(c.sources, keyindex.Source{})
	}
	read := 0
	for i, b := range list.List {
		if err := c.sources[i].Reset(next.Range, b); err != nil {
			return err
		}
		read += len(b)
	}
	for left := c.sources[:len(list.List)]; len(left) > 0; {
		if left, err = c.appendCopies(left); err != nil {
			return err
		}
	}
	c.nextReadAt = c.r.b.throttleCompaction(c.nextReadAt, read)
	return nil
}

// appendCopies appends one batch of the live records that compaction has read from an old segment. It first
// waits until few enough earlier copies are uncommitted. It returns the source batches that still have records
// to examine.
func (c *compactor) appendCopies(left []keyindex.Source) ([]keyindex.Source, error) {
	share := c.r.b.pace.windowShare()
	if err := c.window.Acquire(c.ctx, share); err != nil {
		return nil, err
	}
	part, err := c.r.lockWritable(c.ctx, c.epoch)
	if err != nil {
		return nil, err
	}
	defer part.FlushAndUnlock()
	left, some, err := c.Copy(left, func(err error) {
		if err != nil {
			c.fail(err)
		}
		c.window.Release(share)
	})
	if !some {
		c.window.Release(share)
	}
	return left, err
}

// sealedSegment returns a reader for the segment that a compaction step reads. If the local catalog does not
// show the segment as sealed yet, its end is unknown, so the catalog is synced first.
func (c *compactor) sealedSegment(next *leader.Step) (*logreader.Segment, error) {
	for asked := false; ; asked = true {
		c.r.t.Refresh()
		cr, ok := c.r.t.Info().Range(next.Range)
		if ok && (cr.Open == nil || cr.Open.Base >= next.To) {
			if open, ok := cr.Find(next.Base); ok {
				return c.r.t.log.Segment(cr, &open), nil
			}
		}
		if asked {
			return nil, leader.ErrInterrupted
		}
		if err := c.r.t.barrier(c.ctx); err != nil {
			return nil, err
		}
	}
}

// throttleCompaction sleeps as long as needed to keep to the current rate, given the size of the last read
// and the time at which it began. It returns the start time for the next chunk.
func (b *Manager) throttleCompaction(began time.Time, bytes int) time.Time {
	b.metrics.Compacted.Add(float64(bytes))
	next := began.Add(b.pace.readTime(bytes))
	if early := time.Until(next); early > time.Millisecond {
		tasks.Pause(b.ctx, early)
		return next
	}
	if now := time.Now(); now.Sub(next) > 10*time.Millisecond {
		return now
	}
	return next
}

// ForgetTrimmed refreshes the topic and tells the range's key index which segments have been trimmed.
func (r *Range) ForgetTrimmed() {
	r.t.Refresh()
	part := r.lock()
	defer part.FlushAndUnlock()
	if keys := r.Keys(); keys != nil {
		keys.Forget(r.t.Info())
	}
}
