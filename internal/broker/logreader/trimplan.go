package logreader

import (
	"context"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

// TrimPlan describes what removing the records before a position would do.
type TrimPlan struct {
	// Before is the position as a cursor. Unlike the end or a future time, it does not move when records are appended.
	Before string
	// Floors holds the new first readable offset of each range that loses records. Parent ranges come before
	// their children.
	Floors []catalog.RangeFloor
	// Records is the number of removed records. Bytes is the total size of the segments that contain only
	// removed records.
	Records, Bytes uint64
}

// PlanTrim computes, for each range, the new first readable offset that removes the records before a position.
// It returns the same errors as Fetch.
func (l *Log) PlanTrim(ctx context.Context, before Start) (TrimPlan, error) {
	at, err := l.locator.resolveBound(ctx, before)
	if err != nil {
		return TrimPlan{}, err
	}
	info := l.info()
	b := boundaryOf(info, at)
	if at, err = l.locator.cursorAt(info, b); err != nil {
		return TrimPlan{}, err
	}
	plan := TrimPlan{Before: at.Encode()}
	for _, cr := range info.Ranges {
		if b[cr.ID] == cr.First().Offset {
			continue
		}
		p, err := l.segments.placeAt(cr, b[cr.ID])
		if err != nil {
			return TrimPlan{}, err
		}
		plan.Floors = append(plan.Floors, catalog.RangeFloor{Range: cr.ID, Floor: catalog.Floor{Offset: p.Offset, UserBefore: p.Users()}})
		plan.Records += p.Users() - cr.First().UserBefore
		for i := range cr.Segments {
			if g := &cr.Segments[i]; g.End > cr.First().Offset && g.End <= p.Offset {
				plan.Bytes += g.Bytes
			}
		}
		if cr.Open != nil {
			if now := l.topic.HighWatermark(cr); now.End == p.Offset {
				plan.Bytes += now.Bytes
			}
		}
	}
	return plan, nil
}
