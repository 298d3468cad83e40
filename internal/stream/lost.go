package stream

import (
	"slices"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
)

// lostGap is a stretch that a repair had to give up, and where it ends.
type lostGap struct {
	Gap
	epoch  ident.Epoch
	offset ident.Offset
	hidden uint64
}

// lostAt gives the stretch at the end of a segment that nobody has any more, if that is
// where the offset is: what a repair of the only copy gave up, or what a power cut took
// from all copies of a topic that does not sync (R11).
func (l *Log) lostAt(cr *catalog.Range, offset ident.Offset) *lostGap {
	open, ok := cr.Find(offset)
	if !ok {
		return nil
	}
	if !open.OnlyOn(l.host.Self()) {
		return l.lostEverywhere(cr, open.ID, offset)
	}
	seg, there := l.host.Local(open.ID)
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

// goneForEver says that all nodes are lost that were to have a segment.
func (l *Log) goneForEver(g *catalog.OpenSegment) bool {
	gone := false
	l.host.View(func(s *catalog.Catalog) {
		gone = !slices.ContainsFunc(g.Replicas, func(store ident.StoreID) bool {
			n, known := s.Root().Node(store)
			return !store.IsZero() && (!known || !n.Lost)
		})
	})
	return gone
}

func (l *Log) lostEverywhere(cr *catalog.Range, id ident.SegmentID, offset ident.Offset) *lostGap {
	from, lost := l.lost.Load(id)
	i := slices.IndexFunc(cr.Segments, func(g catalog.SealedSegment) bool { return g.ID == id })
	if !lost || i < 0 || offset < from.(ident.Offset) {
		return nil
	}
	g := &cr.Segments[i]
	return &lostGap{
		Gap:   Gap{Reason: GapLost, Records: uint64(g.End - offset), Known: true},
		epoch: g.Epoch, offset: g.End, hidden: uint64(g.End) - g.UserBefore - g.Users,
	}
}
