package rewrite

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/rewriteplan"
)

// loadTxns takes the view of a partition's transactions. The turn must take its catalog entry afterwards, because the view lacks the
// aborts of segments that have been replaced.
func (t *turn) loadTxns(active ident.RangeID) {
	info := t.topic.Info()
	if r, ok := info.Range(active); ok && info.KafkaTxns {
		view, _ := t.topic.TxnView(r)
		t.txns = rewriteplan.NewTxns(view)
	}
}

// purge does one step towards removing the aborted records of a partition.
func (t *turn) purge(ctx context.Context, active *catalog.Range) (worked bool, err error) {
	if !t.info.KafkaTxns {
		return false, nil
	}
	p := t.partition(active, t.cfg.Clock.Timestamp())
	switch next := p.NextPurge(); {
	case next.Run != nil:
		return true, t.replace(ctx, next.Range.ID, next.Run, rewriteplan.Everything{})
	case next.Seal:
		return false, t.topic.SealOpenSegment(ctx, active)
	}
	return false, nil
}

// scan is like scanStored for a decided segment of the turn's own partition, but visits a hole in place of each aborted batch. Such a
// batch therefore neither supersedes a record nor reaches a replacement.
func (t *turn) scan(ctx context.Context, r *catalog.Range, g *catalog.SealedSegment, visit batchVisitor) (ident.Offset, error) {
	return t.scanStored(ctx, r, g, func(h *batch.Header, b []byte) (stop bool, err error) {
		aborted, err := t.txns.IsAborted(r, h, b)
		if aborted {
			t.aborted, b = t.aborted+h.Records(), h.Emptied()
			*h, err = batch.ParseHeader(b)
		}
		if err != nil {
			return true, err
		}
		return visit(h, b)
	})
}
