package repair

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/status"
)

// CopyReplacement copies a range's unfinished replacement from its writer, like any missing segment. It stops after a few seconds, and the
// next request continues.
func (r *Repairer) CopyReplacement(ctx context.Context, q *peerpb.CopyReplacementRequest) (*peerpb.CopyReplacementResponse, error) {
	x := r.findReplacement(q)
	if x == nil {
		if err := r.cfg.Control.Barrier(ctx); err != nil {
			return nil, err
		}
		if x = r.findReplacement(q); x == nil {
			return nil, status.New(status.Unavailable, "the replacement of segments in range %d was abandoned", q.Range)
		}
	}
	// After a restart, the catalog tells the replacement from a segment that a leader has written.
	if err := r.cfg.Control.SyncApplied(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, rpc.CallTimeout)
	defer cancel()
	if err := r.copySegment(ctx, x); err != nil && !errors.Is(err, errPaused) {
		return nil, err
	}
	return &peerpb.CopyReplacementResponse{Complete: r.hasWhole(x.seg)}, nil
}

func (r *Repairer) findReplacement(q *peerpb.CopyReplacementRequest) (x *copyJob) {
	r.cfg.Control.View(func(c *catalog.Catalog) {
		t, ok := c.TopicOf(ident.RangeID(q.Range))
		if !ok {
			return
		}
		in, _ := t.Range(ident.RangeID(q.Range))
		if a := in.Replacing; a != nil && a.ID == ident.SegmentID(q.Segment) && a.On(r.cfg.Self) {
			g := &catalog.SealedSegment{OpenSegment: a.OpenSegment, Seal: catalog.Seal{End: a.End, Digest: q.Digest}}
			g.Replicas = g.Replicas[:1] // only the writer has it
			x = &copyJob{topic: t, in: in, seg: g}
		}
	})
	return x
}
