package stream

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/ident"
)

// Stored is a stretch of a segment as it is stored.
type Stored struct {
	// Gone: the catalog does not have the segment any more.
	Gone bool
	// End is how far the segment may be read.
	End ident.Offset
	// Batches are whole ones, one behind the other.
	Batches []byte
	// Lost: nobody has the records from here to the end any more.
	Lost bool
}

// ReadStored reads a segment from an offset on: about so many bytes, up to an end that an earlier call
// gave, or as far as is known to be committed.
func (l *Log) ReadStored(ctx context.Context, in ident.RangeID, id ident.SegmentID, from, end ident.Offset, bytes int) (s Stored, err error) {
	seg, err := l.stored(ctx, in, id)
	if err != nil || seg == nil {
		return Stored{Gone: seg == nil}, err
	}
	if end > 0 {
		seg.End = end
	}
	s.End = seg.End
	for list, err := range seg.Windows(from, s.End) {
		if err != nil {
			return l.unread(ctx, s, in, id, from, err)
		}
		for _, b := range list {
			s.Batches = append(s.Batches, b...)
		}
		if len(s.Batches) >= bytes {
			break
		}
	}
	return s, nil
}

// unread says what it means that a segment cannot be read from an offset on, or from somewhere behind it.
func (l *Log) unread(ctx context.Context, s Stored, in ident.RangeID, id ident.SegmentID, from ident.Offset, err error) (Stored, error) {
	if len(s.Batches) > 0 {
		return s, nil // who asks for the rest is told
	}
	l.topic.Refresh() // the segment may have been deleted since the topic was last looked up
	if now, e := l.stored(ctx, in, id); now == nil && e == nil {
		return Stored{Gone: true}, nil // its copies were deleted meanwhile
	}
	cr, ok := l.info().Range(in)
	s.Lost = errors.Is(err, errLost) || ok && l.lostAt(cr, from) != nil
	if s.Lost {
		err = nil
	}
	return s, err
}

// stored finds a segment. It is nil if a current look at the catalog does not find it.
func (l *Log) stored(ctx context.Context, in ident.RangeID, id ident.SegmentID) (*Segment, error) {
	for asked := false; ; asked = true {
		if cr, ok := l.info().Range(in); ok {
			for _, open := range cr.All() {
				if open.ID == id {
					return l.Segment(cr, &open), nil
				}
			}
		}
		if asked {
			return nil, nil
		}
		if err := l.host.BarrierOf(ctx, l.name); err != nil {
			return nil, err
		}
		l.topic.Refresh()
	}
}
