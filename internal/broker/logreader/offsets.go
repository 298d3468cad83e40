package logreader

import (
	"sort"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// This file converts between the offsets, the record counts and the append times of one range.

// Committed returns the known committed end of a range.
func (s *Segments) Committed(cr *catalog.Range) cursors.Place {
	p := cursors.Place{Range: cr.ID, Epoch: cr.Epoch, Offset: cr.End(), Hidden: hiddenAtEnd(cr)}
	if cr.Open == nil {
		return p
	}
	p.Epoch = cr.Open.Epoch
	if now := s.topic.HighWatermark(cr); now.End > p.Offset {
		p.Offset, p.Hidden = now.End, uint64(now.End)-min(uint64(now.End), now.Users)
	}
	return p
}

// hiddenAtEnd returns the number of internal records in a range up to the end of its last sealed segment.
func hiddenAtEnd(cr *catalog.Range) uint64 {
	if n := len(cr.Segments); n > 0 {
		last := &cr.Segments[n-1]
		return uint64(last.End) - last.UserBefore - last.Users
	}
	return uint64(cr.Start) - cr.UserBefore
}

// hiddenAt returns the number of internal records in a range up to the end of a local segment. Lost records
// count as user records.
func hiddenAt(info *storage.Info) uint64 { return uint64(info.Tail.Base) - info.Tail.UserBefore }

// firstPlace returns the location of the first record of a range that readers may see.
func firstPlace(cr *catalog.Range) cursors.Place {
	first := cr.First()
	return cursors.Place{
		Range: cr.ID, Epoch: cr.EpochAt(first.Offset), Offset: first.Offset, Hidden: uint64(first.Offset) - first.UserBefore,
	}
}

// placeAt returns the location of a readable offset of a range, with an exact count of the records before it.
func (s *Segments) placeAt(cr *catalog.Range, at ident.Offset) (cursors.Place, error) {
	if end := s.Committed(cr); at == end.Offset {
		return end, nil
	}
	if first := firstPlace(cr); at == first.Offset {
		return first, nil
	}
	users, ok := s.usersBefore(cr, at)
	if !ok {
		return cursors.Place{}, status.New(status.Unavailable, "no reachable replica has offset %v of range %v", at, cr.ID)
	}
	return cursors.Place{Range: cr.ID, Epoch: cr.EpochAt(at), Offset: at, Hidden: uint64(at) - users}, nil
}

// setOffset moves p to another offset of its range. If the internal records before that offset cannot be
// counted, p keeps its previous count.
func (s *Segments) setOffset(cr *catalog.Range, p *cursors.Place, to ident.Offset) {
	p.Epoch, p.Offset = cr.EpochAt(to), to
	if users, ok := s.usersBefore(cr, to); ok {
		p.Hidden = uint64(to) - users
	}
	p.Hidden = min(p.Hidden, uint64(to))
}

// usersBefore returns the number of user records in a range before an offset, and whether it could be
// determined.
func (s *Segments) usersBefore(cr *catalog.Range, at ident.Offset) (uint64, bool) {
	open, ok := cr.Find(at)
	if !ok {
		last := len(cr.Segments) - 1
		if last < 0 || at != cr.End() {
			return cr.UserBefore, at == cr.Start
		}
		return cr.Segments[last].UserBefore + cr.Segments[last].Users, true
	}
	n, err := s.Segment(cr, &open).UserBefore(at)
	return n, err == nil
}

func (s *Segments) seekRange(cr *catalog.Range, at ident.Timestamp) (cursors.Place, error) {
	first := firstPlace(cr)
	i := sort.Search(len(cr.Segments), func(i int) bool {
		return cr.Segments[i].LastTime >= at && cr.Segments[i].End > first.Offset
	})
	switch {
	case i < len(cr.Segments):
		return s.seekIn(cr, &cr.Segments[i].OpenSegment, at)
	case cr.Open == nil:
		return s.Committed(cr), nil
	}
	return s.seekIn(cr, cr.Open, at)
}

func (s *Segments) seekIn(cr *catalog.Range, open *catalog.OpenSegment, at ident.Timestamp) (cursors.Place, error) {
	p := cursors.Place{Range: cr.ID, Epoch: open.Epoch, Offset: open.Base, Hidden: uint64(open.Base) - open.UserBefore}
	seg := s.Segment(cr, open)
	to, err := seg.SeekTime(at)
	if err != nil {
		return p, err
	}
	if to < cr.Floor.Offset {
		return firstPlace(cr), nil
	}
	users, err := seg.UserBefore(to)
	p.Offset, p.Hidden = to, uint64(to)-users
	return p, err
}

// firstAppendTime returns the append time of the first user record in [from, to), or 0 if there is none. brief selects
// Object.Briefly. A removed record counts as long as its batch has other records.
func (s *Segments) firstAppendTime(cr *catalog.Range, from, to ident.Offset, brief bool) (ident.Timestamp, error) {
	for _, open := range cr.All() {
		seg := s.Segment(cr, &open)
		at, err := seg.firstAppendTime(max(from, open.Base), min(to, seg.End), brief)
		if err != nil || at != 0 {
			return at, err
		}
	}
	return 0, nil
}

func (r *Segment) firstAppendTime(from, to ident.Offset, brief bool) (at ident.Timestamp, err error) {
	if r.open.Released() && from < to {
		var next TimedOffset
		if next, err = r.source.nextReleasedRecord(r.in, r.open, from, brief); next.Offset < to {
			at = next.Time
		}
	} else {
		at, err = r.scanAppendTime(from, to)
	}
	if next := r.replacementAfter(err); next != nil {
		return next.firstAppendTime(from, to, brief)
	}
	return at, err
}

func (r *Segment) scanAppendTime(from, to ident.Offset) (ident.Timestamp, error) {
	for b, err := range r.Scan(from, to) {
		if err != nil {
			return 0, err
		}
		h, err := batch.ParseHeader(b)
		if err != nil || h.Kind == batch.Data && !h.Empty() && !r.source.isKnownAborted(r.in, &h, b) {
			return h.AppendTime, err
		}
	}
	return 0, nil
}
