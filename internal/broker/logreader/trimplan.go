package logreader

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// TrimPlan describes what removing the records before a position would do.
type TrimPlan struct {
	// Before is the position as a cursor. Unlike the end or a future time, it does not move when records are appended.
	Before string
	// Floors holds the new first readable offset of each range that loses records, or whose records before the position
	// retention has already removed: queues may still have copies of those. Parent ranges come before their children.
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
	spared := sparedRanges(info, b, before, at)
	if at, err = l.locator.cursorAt(info, b); err != nil {
		return TrimPlan{}, err
	}
	for _, cr := range slices.Backward(info.Ranges) {
		if spared[cr.ID] && cr.Floor.Offset < cr.First().Offset { // so that a trim before this cursor spares it too
			rewind(&at, cr.KeyRange, cursors.Place{Range: cr.ID, Epoch: cr.EpochAt(0)})
		}
	}
	plan := TrimPlan{Before: at.Encode()}
	for _, cr := range info.Ranges {
		if spared[cr.ID] || b[cr.ID] == cr.Floor.Offset {
			continue
		}
		p, err := l.segments.placeAt(cr, b[cr.ID])
		if err != nil {
			return TrimPlan{}, err
		}
		// If the old floor lies in a hole that was merged since, it counts more user records than the hole does there.
		users := max(p.Users(), cr.First().UserBefore)
		plan.Floors = append(plan.Floors, catalog.RangeFloor{Range: cr.ID, Floor: catalog.Floor{Offset: p.Offset, UserBefore: users}})
		plan.Records += users - cr.First().UserBefore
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

// sparedRanges returns the ranges that lose no records, and whose removed records are not all known to precede the position.
// at is that position as a cursor. Unless the position is a cursor or the end, at has skipped the removed records.
func sparedRanges(info *catalog.Topic, b boundary, before Start, at cursors.Cursor) map[ident.RangeID]bool {
	spared := map[ident.RangeID]bool{}
	for _, cr := range slices.Backward(info.Ranges) {
		passed := b[cr.ID] > cr.First().Offset || slices.ContainsFunc(cr.Children, func(id ident.RangeID) bool { return !spared[id] })
		switch before.Kind {
		case StartTime:
			passed = passed || cr.LastTime < before.Time
		case StartCursor, StartEnd, StartHighWatermark:
			passed = passed || readUpTo(cr, at) >= max(cr.First().Offset, 1)
		}
		spared[cr.ID] = !passed
	}
	return spared
}

// PlanTrim returns the floors that remove the partition's records before an offset, oldest range first. A cursor could not express
// that position: the ancestors of an added partition belong to other partitions, and keep their records.
func (p Partition) PlanTrim(before int64) (floors []catalog.RangeFloor, err error) {
	at, err := p.Place(before)
	if err != nil {
		return nil, err
	}
	c := p.chain()
	for _, cr := range c.info.Chain(c.active) {
		if cr.ID < at.Range {
			floors = append(floors, catalog.RangeFloor{Range: cr.ID, Floor: catalog.Floor{Offset: cr.End(), UserBefore: cr.UsersBeforeEnd()}})
		}
	}
	return append(floors, catalog.RangeFloor{Range: at.Range, Floor: catalog.Floor{Offset: at.Offset, UserBefore: at.Users()}}), nil
}
