package topics

import (
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// This file removes the obsolete records of caches and counters for package erasure. See leader.Leader.PlanErasure.

// erasureResultLifetime is how long a failure of an erasure, or a hold, is reported before the range checks again.
const erasureResultLifetime = 30 * time.Second

// ErasureState is the progress of a range towards holding no record that was obsolete at some cutoff.
type ErasureState uint8

const (
	// Erased means that no such record is left.
	Erased ErasureState = iota
	// Held means that the topic's settings keep the remaining ones for readers.
	Held
	// Erasing means that work is in progress or needed.
	Erasing
	// Trimming means that the records' segments are compacted, and about to be deleted.
	Trimming
)

// rangeErasure removes the obsolete records of one range, and remembers the outcome between calls of Range.Erase. Its
// state is protected by the range lock.
type rangeErasure struct {
	r *Range

	// inspected is the open segment that the range had when its log was replayed without a leader, and firstObsolete
	// is the result. Every new leader opens another segment.
	inspected     ident.SegmentID
	firstObsolete ident.Timestamp
	// ended is when the last job ended, and err is its error. heldThrough is its cutoff if it left only held records.
	ended       time.Time
	err         error
	heldThrough ident.Timestamp
}

// Erase reports whether a range of a cache or counter that this store should lead still has records that were obsolete at
// the cutoff. If so, and start is set, it starts the next step in the background. The caller polls it. It returns
// the error of a recent step instead of trying again at once.
func (r *Range) Erase(cutoff ident.Timestamp, start bool) (ErasureState, error) {
	return r.erasure.poll(cutoff, start)
}

func (e *rangeErasure) poll(cutoff ident.Timestamp, start bool) (ErasureState, error) {
	r := e.r
	attached := r.localReplica.Load() != nil
	part := r.lock()
	state, err := e.state(cutoff)
	if start = start && state == Erasing && err == nil; attached && !start {
		defer part.Unlock() // a flush would make an idle range need maintenance
	} else {
		defer part.FlushAndUnlock()
	}
	if !start {
		return state, err
	}
	r.compaction.runJob(func(ctx context.Context) error {
		held, err := e.step(ctx, cutoff)
		part := r.lock()
		defer part.FlushAndUnlock()
		if e.ended, e.err, e.heldThrough = time.Now(), err, 0; held {
			e.heldThrough = cutoff
		}
		if errors.Is(err, leader.ErrInterrupted) || errors.Is(err, leader.ErrMoved) {
			e.err = nil
		}
		return e.err
	})
	return Erasing, nil
}

// state is Range.Erase without any new work. The caller must hold the range lock.
func (e *rangeErasure) state(cutoff ident.Timestamp) (ErasureState, error) {
	r := e.r
	state := Erasing
	if r.leader.Serves() && r.leader.Keys() != nil {
		switch r.leader.PlanErasure(cutoff, nil).Do {
		case leader.ErasureDone:
			return Erased, nil
		case leader.ErasureHeld:
			return Held, nil
		case leader.ErasureTrim:
			if r.t.Info().Settings.RetentionHoldBytes == 0 { // otherwise a job must check the readers
				state = Trimming
			}
		}
	} else if open := r.Catalog().Open; open != nil && open.ID == e.inspected && (e.firstObsolete == 0 || e.firstObsolete > cutoff) {
		return Erased, nil
	}
	switch {
	case time.Since(e.ended) > erasureResultLifetime:
		return state, nil
	case e.heldThrough >= cutoff:
		return Held, nil
	}
	return state, e.err
}

var errErasureNeedsSpace = status.New(status.DiskFull, "the disk has no space for a copy of the live records")

// step runs one compaction of an erasure, and reports whether the records that are left are held for readers.
func (e *rangeErasure) step(ctx context.Context, cutoff ident.Timestamp) (held bool, err error) {
	if due, err := e.inspectIdle(cutoff); err != nil || !due {
		return false, err
	}
	if err := e.wake(ctx); err != nil {
		return false, err
	}
	for ticked := false; err == nil; {
		var plan leader.ErasurePlan
		switch plan, err = e.plan(ctx, cutoff); {
		case err != nil:
		case plan.Do == leader.ErasureRoll:
			err = e.r.rollOpen(ctx)
		case plan.Do == leader.ErasureTick && !ticked:
			ticked, err = true, e.logTime(ctx)
		case plan.Do != leader.ErasureCompact:
			return plan.Do == leader.ErasureHeld, nil
		case e.r.t.DiskFull():
			err = errErasureNeedsSpace
		default:
			return false, e.r.compaction.compactThrough(ctx, plan.Through)
		}
	}
	return false, err
}

// inspectIdle reports whether a range may have records that were obsolete at the cutoff. If the range has had no leader since
// the broker started, it replays the log to find out, so that the range stays unloaded. That needs the only replica of the open
// segment, because one of several can lack committed records.
func (e *rangeErasure) inspectIdle(cutoff ident.Timestamp) (due bool, err error) {
	r := e.r
	r.t.Refresh()
	x := r.recovery()
	open := x.Range.Open
	if open == nil || !open.OnlyOn(r.b.owner.Store) || x.Range.Owner == r.b.owner {
		return true, nil
	}
	end := open.Base
	if seg, ok := r.b.store.Segment(open.ID); ok {
		end = seg.Info().Tail.Base
	}
	first, err := x.FirstObsolete(end)
	if err != nil {
		return false, err
	}
	part := r.lock()
	defer part.FlushAndUnlock()
	e.inspected, e.firstObsolete = open.ID, first
	return first != 0 && first <= cutoff, nil
}

// wake acquires the leadership of an idle range.
func (e *rangeErasure) wake(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, leader.AppendTimeout, leader.ErrNoLeader)
	defer cancel()
	part, err := e.r.lockServing(ctx)
	switch {
	case err == nil:
		part.FlushAndUnlock()
	case !e.r.RemoteLeader().IsZero():
		return leader.ErrInterrupted
	}
	return err
}

func (e *rangeErasure) plan(ctx context.Context, cutoff ident.Timestamp) (leader.ErasurePlan, error) {
	r := e.r
	holds, err := r.t.CompactionHolds(ctx)
	if err != nil {
		return leader.ErasurePlan{}, err
	}
	part, err := r.lockWritable(ctx, 0)
	if err != nil {
		return leader.ErasurePlan{}, err
	}
	defer part.FlushAndUnlock()
	plan := r.leader.PlanErasure(cutoff, holds)
	if plan.Do == leader.ErasureCompact && r.t.name.IsInternal() {
		r.leader.SkipGrace() // no reader follows the log of a state store
	}
	return plan, nil
}

// logTime commits a record with the current time.
func (e *rangeErasure) logTime(ctx context.Context) error {
	part, err := e.r.lockWritable(ctx, 0)
	if err != nil {
		return err
	}
	committed := make(chan error, 1)
	err = e.r.leader.Tick(func(err error) { committed <- err })
	if part.FlushAndUnlock(); err != nil {
		return err
	}
	return waitFor(ctx, committed)
}
