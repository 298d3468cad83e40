package rewrite

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/rewriteplan"
)

// heldTicks is the pause before the groups and queues that hold a partition's records are asked again.
const heldTicks = 10

// compact does what the compaction of a partition needs next, and reports whether a pass has run out of memory, so that another
// should follow at once.
func (t *turn) compact(ctx context.Context, active *catalog.Range) (more bool, err error) {
	now, clockOK := t.cfg.Clock.Check()
	if !t.info.Settings.Compact || !clockOK {
		return false, nil
	}
	p := t.partition(active, now)
	due := p.Due()
	if due.Horizon && t.isHorizonSafe(active) {
		after := active.Compacted()
		after.Horizon, after.HorizonTime, t.state.horizon = t.state.horizon.offset, now, pendingHorizon{}
		return false, t.noteCompaction(ctx, active, after)
	}
	if due.Seal || due.Spans != nil {
		if p.Holds, err = t.topic.CompactionHolds(ctx); err != nil {
			return false, err
		}
		if due = p.Due(); !due.Seal && due.Spans == nil {
			t.state.until = time.Now().Add(heldTicks * t.cfg.Interval)
		}
	}
	if due.Seal {
		return false, t.topic.SealOpenSegment(ctx, active)
	}
	if due.Spans == nil {
		return false, nil
	}
	pass := rewriteplan.NewPass(&p, due, t.cfg.MapBytes)
	if err := t.runPass(ctx, pass, due.Spans); err != nil {
		return false, err
	}
	t.metrics.passes.Inc()
	return pass.Result().Clean < due.End, t.noteCompaction(ctx, active, pass.Result())
}

func (t *turn) partition(active *catalog.Range, now ident.Timestamp) rewriteplan.Partition {
	p := rewriteplan.Partition{
		Topic: t.info, Active: active, Now: now, Txns: t.txns,
		Written: func(g *catalog.SealedSegment) ident.Timestamp { return t.cfg.Topics.SegmentWritten(t.info.ID, g) },
	}
	p.OpenBytes, p.OpenSince = t.topic.OpenRecords(active)
	return p
}

func (t *turn) runPass(ctx context.Context, pass *rewriteplan.Pass, spans []rewriteplan.Span) error {
	if err := t.checkSpace(); err != nil {
		return err
	}
	if err := t.findMovedKeys(ctx, pass.Moved); err != nil {
		return err
	}
	defer t.memory.Store(0)
	for _, s := range spans {
		for i := range s.Segments {
			if err := t.learn(ctx, pass, s.Range, &s.Segments[i]); err != nil {
				return err
			}
		}
	}
	for _, s := range spans {
		// Segments without user records at the end are included, so that they are merged.
		n := slices.IndexFunc(s.Segments, func(g catalog.SealedSegment) bool { return g.Users > 0 && !pass.Reaches(s.Range, g.UserBefore) })
		if n >= 0 {
			s.Segments = s.Segments[:n]
		}
		if err := t.filter(ctx, s.Range, s.Segments, pass); err != nil {
			return err
		}
	}
	return nil
}

func (t *turn) findMovedKeys(ctx context.Context, moved *rewriteplan.MovedKeys) error {
	if moved == nil {
		return nil
	}
	add := func(h *batch.Header, b []byte) (stop bool, err error) {
		if h.Kind != batch.Control {
			err = t.thinner.Scan(b, moved.Add)
		}
		return false, err
	}
	for _, r := range moved.Sources {
		for i := range r.Segments {
			if _, err := t.scanStored(ctx, r, &r.Segments[i], add); err != nil { // an undecided value may yet commit
				return err
			}
		}
	}
	return nil
}

// learn passes a segment's new records to the pass.
func (t *turn) learn(ctx context.Context, pass *rewriteplan.Pass, r *catalog.Range, g *catalog.SealedSegment) error {
	if !pass.IsNew(r, g.UserBefore, g.Users) {
		return nil
	}
	_, err := t.scan(ctx, r, g, func(h *batch.Header, b []byte) (stop bool, err error) {
		if pass.IsNew(r, h.UserBefore, h.UserRecords()) {
			err = t.thinner.Scan(b, func(e *batch.Entry) { pass.Learn(r, h, e) })
			t.memory.Store(pass.Memory())
		}
		return !pass.Reaches(r, h.UserBefore), err
	})
	return err
}

func (t *turn) noteCompaction(ctx context.Context, active *catalog.Range, after catalog.Compaction) error {
	_, err := t.propose(ctx, catalog.NoteCompaction{Topic: t.info.ID, Range: active.ID, Before: active.Compacted(), After: after})
	return err
}

// pendingHorizon is a partition's next horizon. A node that still has a replaced segment may serve it before it has caught up with the
// catalog, so the tombstones of its values must stay. The horizon therefore waits for the deletions that were pending when it was chosen.
type pendingHorizon struct {
	offset  uint64
	retired []catalog.Retired
}

// maxAwaitedDeletions limits pendingHorizon.retired. With more, as while a node is down, no horizon is chosen.
const maxAwaitedDeletions = 256

// isHorizonSafe chooses the next horizon if necessary, and reports whether it may be stored.
func (t *turn) isHorizonSafe(active *catalog.Range) bool {
	h := &t.state.horizon
	t.cfg.Control.View(func(c *catalog.Catalog) {
		vnode := c.Of(t.info.Name)
		if h.offset == 0 {
			if retired, all := vnode.SomeRetiredOf(t.info.ID, maxAwaitedDeletions); all {
				*h = pendingHorizon{active.Compacted().Clean, retired}
			}
		}
		h.retired = slices.DeleteFunc(h.retired, func(r catalog.Retired) bool { return !vnode.IsRetired(r) })
	})
	return h.offset > 0 && len(h.retired) == 0
}
