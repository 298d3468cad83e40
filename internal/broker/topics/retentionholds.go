package topics

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
)

// applyHolds filters the segments that retention has expired, and returns those that may be deleted. A
// segment is kept while a consumer group or queue still needs it, unless keeping it would exceed the topic's
// limit on data held for consumers. The second list argument names the segments beyond that limit.
func (rt *retention) applyHolds(info *catalog.Topic, gone, over []planner.Expiry) ([]planner.Expiry, error) {
	t := rt.t
	behind, open, err := t.b.cfg.RetentionHolds(t.b.ctx, t.id)
	if err != nil {
		return nil, err
	}
	needed := map[ident.RangeID]ident.Offset{}
	need := func(id ident.RangeID, from ident.Offset) {
		if first, ok := needed[id]; !ok || from < first {
			needed[id] = from
		}
	}
	for _, c := range behind {
		t.log.EachUnread(c, func(cr *catalog.Range, from ident.Offset) { need(cr.ID, from) })
	}
	for _, p := range open {
		need(p.Range, p.Offset)
	}
	must := map[ident.RangeID]ident.SegmentID{}
	for _, x := range over {
		must[x.Range] = x.Through
	}
	var list []planner.Expiry
	for _, x := range gone {
		cr, _ := info.Range(x.Range)
		end := cr.Segment(x.Through).End
		if first, some := needed[x.Range]; some {
			if forced := cr.Segment(must[x.Range]); forced != nil {
				first = max(first, forced.End)
			}
			end = min(end, first)
		}
		if n := cr.SegmentsBefore(end); n > 0 {
			list = append(list, planner.Expiry{Range: x.Range, Through: cr.Segments[n-1].ID})
		}
	}
	return list, nil
}
