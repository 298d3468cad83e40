package topics

import (
	"cmp"
	"context"
	"errors"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/quorum"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/internal/replica"
	"github.com/quirelog/quire/internal/segment"
	"github.com/quirelog/quire/internal/stream"
	"github.com/quirelog/quire/internal/tasks"
)

// A leader.Compaction says what is to be done about the log of a cache or a counter. The broker
// does it here, at its rate, for one range after the other.

const (
	// readBytes is about how much is read at a time.
	readBytes = 256 << 10
	// copyTime is for how long copies are on their way into the log at the broker's rate, so that a
	// put that is synced with them does not wait for long. They have maxCopyWindow bytes at most,
	// and two pieces at least.
	copyTime      = 2500 * time.Microsecond
	maxCopyWindow = 1 << 20
)

// compaction is what a range has going on. The range's lock is that of its fields.
type compaction struct {
	running bool
	// again: it was asked for while another one ran.
	again bool
	// warned is when the log was last told that it does not work.
	warned time.Time
}

// maintainKeys begins what the range's log needs. It says whether there is anything to do. The caller
// has the lock.
func (r *Range) maintainKeys(t *catalog.Topic) bool {
	if r.compaction.running {
		return true
	}
	switch r.Upkeep(t) {
	case leader.NoUpkeep:
		return false
	case leader.Grace: // it is looked at again
	case leader.SweepKeys:
		r.background(r.sweepKeys)
	case leader.LetGo:
		r.background(func(ctx context.Context) error { return r.compactThrough(ctx, 0) })
	case leader.Compact:
		r.compact(false)
	case leader.CompactOpen:
		r.compact(true)
	}
	return true
}

// sweepKeys has the index let go of the keys that are another range's since a split, or have
// left the log.
func (r *Range) sweepKeys(context.Context) error {
	for more := true; more; {
		part := r.lock()
		more = r.Sweep()
		part.Unlock()
	}
	return nil
}

// compact compacts the range in the background, with what is in the open segment now if
// roll is set. The caller has the lock.
func (r *Range) compact(roll bool) {
	r.background(func(ctx context.Context) error {
		if roll {
			if err := r.rollOpen(ctx); err != nil {
				return err
			}
		}
		return r.compactThrough(ctx, r.id)
	})
}

// compactNow compacts all that the range has in the background, and waits for no reader. The caller has the lock.
func (r *Range) compactNow() {
	r.background(func(ctx context.Context) error {
		if err := r.rollOpen(ctx); err != nil {
			return err
		}
		part := r.lock()
		r.SkipGrace()
		part.Unlock()
		return r.compactThrough(ctx, r.id)
	})
}

// rollOpen seals the open segment, if it has anything. Unlike rollNow it does not make this
// process the leader again if another one has become it.
func (r *Range) rollOpen(ctx context.Context) error {
	part, err := r.lockOpen(ctx, 0)
	if err != nil {
		return err
	}
	open, tail, _ := part.Committed()
	for now := open; now.ID == open.ID && tail.End > open.Base; now, _, _ = part.Committed() {
		moved := r.whenMoved()
		r.Succeed(leader.Full)
		part.Unlock()
		if err := r.Await(ctx, moved); err != nil {
			return err
		}
		if part, err = r.lockOpen(ctx, 0); err != nil {
			return err
		}
	}
	part.Unlock()
	return nil
}

// background does one thing about the range's log at a time. The broker compacts one
// range after the other. The caller has the lock.
func (r *Range) background(work func(context.Context) error) {
	if r.compaction.running {
		return
	}
	r.compaction.running = r.b.Spawn(func() {
		err := r.b.compacting.Acquire(r.b.ctx, 1)
		if err == nil {
			err = work(r.b.ctx)
			r.b.compacting.Release(1)
		}
		part := r.lock()
		defer part.Unlock()
		if r.compaction.running = false; r.compaction.again {
			r.compaction.again = false
			r.compactNow()
		}
		expected := err == nil || errors.Is(err, leader.ErrInterrupted) || errors.Is(err, leader.ErrMoved) ||
			r.t.gone.Load() != nil || r.b.ctx.Err() != nil
		if !expected && time.Since(r.compaction.warned) > time.Minute {
			r.compaction.warned = time.Now()
			r.b.log.Warn("a log is not compacted yet", "topic", r.t.name, "range", r.id, "err", err)
		}
	})
}

// lockOpen takes the lock of the range when it takes appends, and gives up when this process does
// not lead it any more, or does in another epoch than the one that is asked for, or when
// that takes long: other ranges wait to be compacted.
func (r *Range) lockOpen(ctx context.Context, epoch ident.Epoch) (*replica.Range, error) {
	for began := time.Now(); time.Since(began) < leader.Patience; {
		part := r.lock()
		switch state := part.State(); {
		case r.Ended() != nil, state == quorum.Idle, state == quorum.Ended, epoch != 0 && part.Epoch() != epoch:
			part.Unlock()
			return nil, leader.ErrInterrupted
		case r.Serves() && r.Keys() != nil:
			return part, nil
		}
		moved := r.whenMoved()
		part.Unlock()
		if err := r.Await(ctx, moved); err != nil {
			return nil, err
		}
	}
	return nil, leader.ErrInterrupted
}

// compactor carries out one compaction of a range.
type compactor struct {
	*leader.Compaction
	r      *Range
	ctx    context.Context
	fail   context.CancelCauseFunc // ends ctx
	epoch  ident.Epoch
	window *semaphore.Weighted // copies on their way into the log

	sources []keytable.Source // what was read of the log
	began   time.Time         // when the next bytes are due
}

// compactThrough empties the sealed segments of the range and of those that it continues, up
// to one of them.
func (r *Range) compactThrough(ctx context.Context, last ident.RangeID) error {
	part, err := r.lockOpen(ctx, 0)
	if err != nil {
		return err
	}
	c := compactor{Compaction: r.Compact(last), r: r, epoch: part.Epoch(), window: semaphore.NewWeighted(r.b.copyWindow()), began: time.Now()}
	part.Unlock()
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

// step does what is to be done next, and says whether there was anything.
func (c *compactor) step() (bool, error) {
	part, err := c.r.lockOpen(c.ctx, c.epoch)
	if err != nil {
		return false, err
	}
	next, err := c.Next()
	committed := make(chan error, 1)
	if err == nil && next.Do == leader.Commit {
		c.r.OnceCommitted(func(err error) { committed <- err })
	}
	part.Unlock()
	if err != nil {
		return false, err
	}
	switch next.Do {
	case leader.Commit:
		err = waitFor(c.ctx, committed)
	case leader.Copy:
		err = c.copy(&next)
	case leader.Trim:
		var some bool
		some, err = c.r.trimRange(c.ctx, next.Range, next.To)
		c.Trimmed(some)
	}
	return next.Do != leader.Finished, err
}

// copy reads some of a segment, and has copies made of what is still needed.
func (c *compactor) copy(next *leader.Step) error {
	log, err := c.sealed(next)
	if err != nil {
		return err
	}
	list, err := log.Read(next.From, segment.Limit{Bytes: readBytes, Records: int(next.To - next.From)})
	if err == nil && len(list.List) == 0 {
		err = stream.ErrShort
	}
	if err != nil {
		return err
	}
	defer list.Release() // the sources have no other memory
	for len(c.sources) < len(list.List) {
		c.sources = append(c.sources, keytable.Source{})
	}
	read := 0
	for i, b := range list.List {
		if err := c.sources[i].Reset(next.Range, b); err != nil {
			return err
		}
		read += len(b)
	}
	for left := c.sources[:len(list.List)]; len(left) > 0; {
		if left, err = c.restate(left); err != nil {
			return err
		}
	}
	c.began = c.r.b.pace(c.began, read)
	return nil
}

// restate appends one batch of copies, when few enough are on their way.
func (c *compactor) restate(left []keytable.Source) ([]keytable.Source, error) {
	if err := c.window.Acquire(c.ctx, leader.CopyBytes); err != nil {
		return nil, err
	}
	part, err := c.r.lockOpen(c.ctx, c.epoch)
	if err != nil {
		return nil, err
	}
	defer part.Unlock()
	left, some, err := c.Copy(left, func(err error) {
		if err != nil {
			c.fail(err)
		}
		c.window.Release(leader.CopyBytes)
	})
	if !some {
		c.window.Release(leader.CopyBytes)
	}
	return left, err
}

// sealed gives a segment to read. This broker's catalog may not know yet that it was sealed,
// and then not how far it goes.
func (c *compactor) sealed(next *leader.Step) (*stream.Segment, error) {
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

// copyWindow is about how many bytes of copies may be on their way into the log at a time.
func (b *Base) copyWindow() int64 {
	return min(max(b.cfg.CompactRate/int64(time.Second/copyTime), 2*leader.CopyBytes), maxCopyWindow)
}

// pace waits so that no more than the broker's rate of bytes is compacted, and gives when
// the next ones begin.
func (b *Base) pace(began time.Time, bytes int) time.Time {
	b.metrics.Compacted.Add(float64(bytes))
	next := began.Add(time.Duration(float64(bytes) / float64(b.cfg.CompactRate) * float64(time.Second)))
	if early := time.Until(next); early > time.Millisecond {
		tasks.Pause(b.ctx, early)
		return next
	}
	if now := time.Now(); now.Sub(next) > 10*time.Millisecond {
		return now
	}
	return next
}

// ForgetTrimmed has the range's index forget what has left the log.
func (r *Range) ForgetTrimmed() {
	r.t.Refresh()
	part := r.lock()
	defer part.Unlock()
	if keys := r.Keys(); keys != nil {
		keys.Forget(r.t.Info())
	}
}
