package rewrite

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/pacer"
	"github.com/quirelog/quire/internal/broker/repair"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/rewriteplan"
)

// turn is one piece of work for an active range and its ancestors.
type turn struct {
	*Rewriter
	topic *topics.Topic
	state *rangeState
	// info is the catalog entry on which the work was decided.
	info    *catalog.Topic
	txns    rewriteplan.Txns
	thinner batch.Thinner
	// aborted counts the records that scan has hidden.
	aborted int
	// yield and rate pace the reads. The first read sets them.
	yield func(context.Context)
	rate  *pacer.Pacer
}

// take does one step of a sweep or a merge, any compaction that is due, and one step of a purge. It reports whether there may be more to do.
func (t *turn) take(ctx context.Context, active ident.RangeID) (more bool, err error) {
	t.loadTxns(active)
	for _, step := range []func(context.Context, *catalog.Range) (bool, error){t.sweepOrMerge, t.compact, t.purge} {
		t.topic.Refresh()
		t.info = t.topic.Info()
		if r, ok := t.info.Range(active); ok && !r.Sealed() {
			worked, err := step(ctx, r)
			if more = more || worked; err != nil {
				return false, err
			}
		}
	}
	return more, nil
}

func (t *turn) sweepOrMerge(ctx context.Context, active *catalog.Range) (worked bool, err error) {
	ranges := rewriteplan.RangesOf(t.info, active)
	for _, r := range ranges {
		if r.Replacing != nil { // its writer has failed, or no longer leads
			return true, t.abort(ctx, r)
		}
		if segments, done, due := rewriteplan.NextSweep(t.info, r, t.txns); due {
			if err = t.filter(ctx, r, segments, rewriteplan.Unerased{Erased: t.info.ErasedRecords(done.Through)}); err == nil {
				_, err = t.propose(ctx, done)
			}
			return true, err
		}
	}
	for _, r := range ranges {
		if run := rewriteplan.NextMerge(t.info, r); run != nil && t.txns.IsDecided(r, &run[len(run)-1]) {
			return true, t.replace(ctx, r.ID, run, rewriteplan.Everything{})
		}
	}
	return false, nil
}

// filter removes the records that f drops from adjacent segments of a range, oldest first.
func (t *turn) filter(ctx context.Context, r *catalog.Range, segments []catalog.SealedSegment, f rewriteplan.Filter) error {
	shrinks := map[ident.SegmentID]bool{}
	for i := range segments {
		g := &segments[i]
		if shrinks[g.ID] = t.txns.HasAborts(r, g); shrinks[g.ID] {
			continue
		}
		_, err := t.scan(ctx, r, g, func(h *batch.Header, b []byte) (stop bool, err error) {
			shrinks[g.ID], err = rewriteplan.Drops(f, &t.thinner, r, h, b)
			return shrinks[g.ID], err
		})
		if err != nil {
			return err
		}
	}
	for _, run := range rewriteplan.Runs(&t.info.Settings, segments, shrinks) {
		if err := t.replace(ctx, r.ID, run, f); err != nil {
			return err
		}
	}
	return nil
}

// batchVisitor receives a batch with its header. It must not retain either.
type batchVisitor func(*batch.Header, []byte) (stop bool, err error)

// scanStored visits the batches of a segment until it is told to stop, or the rest is permanently lost. It returns the offset that it reached.
func (t *turn) scanStored(ctx context.Context, r *catalog.Range, g *catalog.SealedSegment, visit batchVisitor) (ident.Offset, error) {
	if t.yield == nil {
		t.yield, t.rate = repair.Pacer(t.cfg.Store), pacer.New(t.cfg.Rate, 10*time.Millisecond)
	}
	var h batch.Header
	source, at := t.topic.Log().Segments().Segment(r, &g.OpenSegment), g.Base
	for b, err := range source.Scan(at, g.ReadableEnd()) {
		if err != nil && source.LostAt(at, err) {
			break
		}
		if err == nil {
			h, err = batch.ParseHeader(b)
		}
		if err != nil {
			return at, err
		}
		t.metrics.read.Add(float64(len(b)))
		if stop, err := visit(&h, b); stop || err != nil {
			return at, err
		}
		at = h.End()
		t.yield(ctx)
		if err := t.rate.Wait(ctx, len(b)); err != nil {
			return at, err
		}
	}
	return at, nil
}

func (t *turn) propose(ctx context.Context, c catalog.Command) (catalog.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, rpc.CallTimeout)
	defer cancel()
	defer t.topic.Refresh()
	t.yield = nil // the wait must not count as work
	return t.cfg.Topics.Propose(ctx, c)
}
