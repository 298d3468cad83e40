package logreader

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
)

// RawChunk is a part of a segment in its stored format, as read for a backup.
type RawChunk struct {
	// Gone is set if the segment is no longer in the catalog.
	Gone bool
	// End is the offset up to which the segment may be read.
	End ident.Offset
	// Batches holds whole batches, concatenated.
	Batches []byte
	// Lost is set if no replica has the records from the requested offset to End.
	Lost bool
}

// ReadStored reads approximately the given number of bytes of a segment in its stored format, for a backup. The
// end offset should be the End of an earlier result. If it is 0, the read stops at the known committed end.
func (s *Segments) ReadStored(ctx context.Context, in ident.RangeID, id ident.SegmentID, from, end ident.Offset, bytes int) (chunk RawChunk, err error) {
	seg, err := s.findSegment(ctx, in, id)
	if err != nil || seg == nil {
		return RawChunk{Gone: seg == nil}, err
	}
	if end > 0 {
		seg.End = end
	}
	chunk.End = seg.End
	for list, err := range seg.Windows(from, chunk.End) {
		if err != nil {
			return s.classifyReadError(ctx, chunk, in, id, from, err)
		}
		for _, raw := range list {
			chunk.Batches = append(chunk.Batches, raw...)
		}
		if len(chunk.Batches) >= bytes {
			break
		}
	}
	return chunk, nil
}

// classifyReadError turns a failed read into a partial result, a Gone or Lost result, or an error.
func (s *Segments) classifyReadError(ctx context.Context, chunk RawChunk, in ident.RangeID, id ident.SegmentID, from ident.Offset, err error) (RawChunk, error) {
	if len(chunk.Batches) > 0 {
		return chunk, nil // the next call will hit the error
	}
	// The replicas may have deleted the segment before the local catalog has dropped it. Without a barrier, err is all that is known.
	_ = s.host.BarrierOf(ctx, s.name)
	s.topic.Refresh()
	if now, e := s.findSegment(ctx, in, id); now == nil && e == nil {
		return RawChunk{Gone: true}, nil // the segment was deleted during the read
	}
	cr, ok := s.info().Range(in)
	chunk.Lost = errors.Is(err, errLost) || ok && s.lostAt(cr, from) != nil
	if chunk.Lost {
		err = nil
	}
	return chunk, err
}

// findSegment returns a reader for a segment, or nil if the segment does not exist even after syncing the
// catalog.
func (s *Segments) findSegment(ctx context.Context, in ident.RangeID, id ident.SegmentID) (*Segment, error) {
	for asked := false; ; asked = true {
		if cr, ok := s.info().Range(in); ok {
			for _, open := range cr.All() {
				if open.ID == id {
					return s.Segment(cr, &open), nil
				}
			}
		}
		if asked {
			return nil, nil
		}
		if err := s.host.BarrierOf(ctx, s.name); err != nil {
			return nil, err
		}
		s.topic.Refresh()
	}
}
