package logreader

import (
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// lostGap is a run of permanently lost records, and the location at which reading resumes.
type lostGap struct {
	Gap
	epoch  ident.Epoch
	offset ident.Offset
	hidden uint64
}

// lostAt returns the lost tail of a segment if offset lies in it, and nil otherwise. A tail is lost when a repair
// truncates the only replica, or when a power failure drops unsynced writes from all replicas (R11). Once a segment has a
// committed object, only the records that the object lacks are lost. A replacement inherits the lost tail of its last input.
func (s *Segments) lostAt(cr *catalog.Range, offset ident.Offset) *lostGap {
	if from, ok := inheritedLoss(cr, offset); ok && offset >= from {
		return gapToEnd(&cr.Segments[cr.SegmentsBefore(offset)], offset)
	}
	return s.missingAt(cr, offset)
}

// missingAt is like lostAt, but only for offsets that no stored batch covers.
func (s *Segments) missingAt(cr *catalog.Range, offset ident.Offset) *lostGap {
	open, ok := cr.Find(offset)
	if !ok {
		return nil
	}
	if hasObject(cr, open.ID) {
		g := cr.Segment(open.ID)
		if end, _, _ := g.ObjectEnd(g.Object); offset < end {
			return nil
		}
		return gapToEnd(g, offset)
	}
	if !open.OnlyOn(s.host.Self()) {
		return s.lostReplicatedTail(cr, open.ID, offset)
	}
	seg, there := s.host.Local(open.ID)
	if !there || seg.Lost() == 0 {
		return nil
	}
	info := seg.Info()
	if offset < info.Tail.Base {
		return nil
	}
	return &lostGap{
		Gap:   Gap{Reason: GapLost, Records: uint64(info.End() - offset), Known: true},
		epoch: open.Epoch, offset: info.End(), hidden: hiddenAt(&info),
	}
}

// inheritedLoss returns the first lost offset of the segment that contains at, if that is a replacement whose last input had lost its
// tail. The replacement has a hole there, but readers must get a gap.
func inheritedLoss(cr *catalog.Range, at ident.Offset) (from ident.Offset, ok bool) {
	if cr.Replacements == 0 || !cr.Replaced(at) {
		return 0, false
	}
	g := &cr.Segments[cr.SegmentsBefore(at)]
	return g.End - ident.Offset(g.Replacement.Lost), g.Replacement.Lost > 0
}

// endBeforeLoss ends a list of batches at the first lost offset, which may be inside a hole.
func endBeforeLoss(list [][]byte, lost ident.Offset) ([][]byte, error) {
	before, err := truncateBatches(list, lost)
	if err != nil || len(before) == len(list) {
		return before, err
	}
	h, err := batch.ParseHeader(list[len(before)])
	if err != nil || h.Base == lost {
		return before, err
	}
	if !h.Empty() {
		return nil, status.New(status.DataCorrupt, "the batch at offset %d has records, but covers the lost offset %d", h.Base, lost)
	}
	h.Count = uint32(lost - h.Base)
	return append(slices.Clip(before), h.Emptied()), nil
}

// markLost is called when no replica has the record at an offset. If the loss is permanent, it remembers that for
// lostAt and returns true.
func (s *Segments) markLost(cr *catalog.Range, offset ident.Offset) bool {
	open, ok := cr.Find(offset)
	if !ok || !s.mayHaveLost(&open) {
		return false
	}
	s.lost.Store(open.ID, offset)
	return true
}

// mayHaveLost reports whether records that are missing from all replicas of a segment are an accepted loss, rather
// than corruption.
func (s *Segments) mayHaveLost(g *catalog.OpenSegment) bool {
	return s.info().Settings.Weak() || s.allReplicasLost(g)
}

// LostAt reports whether a read at an offset failed with err because the rest of the segment is permanently lost, so
// that readers get a gap there.
func (r *Segment) LostAt(offset ident.Offset, err error) bool {
	if r.open.OnlyOn(r.source.host.Self()) {
		return r.source.missingAt(r.in, offset) != nil
	}
	return errors.Is(err, errLost) && r.source.mayHaveLost(r.open)
}

// allReplicasLost reports whether every node that had a replica of the segment is marked as permanently lost.
func (s *Segments) allReplicasLost(g *catalog.OpenSegment) bool {
	gone := false
	s.host.View(func(s *catalog.Catalog) {
		gone = !slices.ContainsFunc(g.Replicas, func(store ident.StoreID) bool {
			return !store.IsZero() && !s.Root().Lost(store)
		})
	})
	return gone
}

func (s *Segments) lostReplicatedTail(cr *catalog.Range, id ident.SegmentID, offset ident.Offset) *lostGap {
	from, lost := s.lost.Load(id)
	i := slices.IndexFunc(cr.Segments, func(g catalog.SealedSegment) bool { return g.ID == id })
	if !lost || i < 0 || offset < from.(ident.Offset) {
		return nil
	}
	return gapToEnd(&cr.Segments[i], offset)
}

// gapToEnd returns the gap from an offset to the end of a sealed segment.
func gapToEnd(g *catalog.SealedSegment, offset ident.Offset) *lostGap {
	return &lostGap{
		Gap:   Gap{Reason: GapLost, Records: uint64(g.End - offset), Known: true},
		epoch: g.Epoch, offset: g.End, hidden: uint64(g.End) - g.UserBefore - g.Users,
	}
}
