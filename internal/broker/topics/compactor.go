package topics

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/pacer"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/replica"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/storage"
)

// This file carries out the steps of one compaction. The jobs in compact.go decide when one runs.

// compactionReadBytes is the approximate size of one read from a segment being compacted.
const compactionReadBytes = 256 << 10

// compactor executes one compaction of a range.
type compactor struct {
	*leader.Compaction
	r      *Range
	ctx    context.Context
	fail   context.CancelCauseFunc // cancels ctx
	epoch  ident.Epoch
	window *semaphore.Weighted // limits the bytes that compaction has appended but not yet committed

	sources []keyindex.Source // readers for the batches being copied; reused
	pacer   *pacer.Pacer      // keeps the reads to the broker's current rate
}

// backlogPollInterval is how often a compaction checks a full replication backlog.
const backlogPollInterval = 5 * time.Millisecond

// lockWithRoom locks the range once its replication backlog admits another batch. A rejected append would end the
// compaction, and an erasure would then wait for its next attempt.
func (c *compactor) lockWithRoom() (*replica.Driver, error) {
	for c.ctx.Err() == nil {
		part, err := c.r.lockWritable(c.ctx, c.epoch)
		if err != nil || !part.Overloaded(0) {
			return part, err
		}
		part.FlushAndUnlock()
		tasks.Pause(c.ctx, backlogPollInterval)
	}
	return nil, c.ctx.Err()
}

// step executes the next step of the compaction. It returns false when the compaction is finished.
func (c *compactor) step() (bool, error) {
	part, err := c.lockWithRoom()
	if err != nil {
		return false, err
	}
	next, err := c.Next()
	committed := make(chan error, 1)
	if err == nil && next.Do == leader.Commit {
		c.r.leader.OnceCommitted(func(err error) { committed <- err })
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
	holds, err := c.r.t.CompactionHolds(c.ctx)
	if err != nil {
		return err
	}
	if c.SetHolds(holds); holds.Keeps(next.Range, next.To) {
		return nil // the next step respects the new holds
	}
	some, err := c.r.compaction.trimRange(c.ctx, next.Range, next.To)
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
	c.throttle(read)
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
	part, err := c.lockWithRoom()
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
				return c.r.t.log.Segments().Segment(cr, &open), nil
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

// throttle sleeps as long as needed to keep to the current rate, given the size of the last read.
func (c *compactor) throttle(bytes int) {
	b := c.r.b
	b.metrics.Compacted.Add(float64(bytes))
	c.pacer.SetRate(b.pace.rate())
	// A shorter sleep would overshoot. The pacer adds it to the next one.
	if pause := c.pacer.Reserve(bytes); pause > time.Millisecond {
		tasks.Pause(b.ctx, pause)
	}
}
