package logreader

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
)

// Segments reads the committed batches of one topic by range and offset. It chooses the source of each segment, which is
// the local replica, a remote one or the bucket, and remembers which records are lost. It is safe for concurrent use.
type Segments struct {
	*topicView
	cache *Cache

	// roundRobin rotates the remote replica that a read starts with.
	roundRobin atomic.Uint64
	// lost holds the segments whose last records are missing from every replica. It maps each segment's ID to
	// the first lost offset.
	lost sync.Map
}

// ReadRange reads committed batches from the segment that contains offset. The result is empty at the end of
// the range.
func (s *Segments) ReadRange(cr *catalog.Range, offset ident.Offset, limit storage.Limit) (storage.Batches, error) {
	open, ok := cr.Find(offset)
	if !ok {
		return storage.Batches{}, nil
	}
	list, err := s.readOpen(cr, &open, offset, limit)
	if err != nil && s.Trimmed(cr.ID, offset) {
		err = storage.ErrOutOfRange // the segment was trimmed during the read
	}
	return list, err
}

func (s *Segments) readOpen(cr *catalog.Range, open *catalog.OpenSegment, offset ident.Offset, limit storage.Limit) (storage.Batches, error) {
	if !open.OnlyOn(s.host.Self()) || hasObject(cr, open.ID) {
		return s.Segment(cr, open).Read(offset, limit)
	}
	list, err := storage.Batches{}, storage.ErrOutOfRange
	if seg, there := s.host.Local(open.ID); there {
		list, err = seg.Read(offset, limit)
	} else if cr.Open != nil && open.ID == cr.Open.ID {
		return list, nil // in the catalog but not yet created on disk, so it is empty
	}
	if err != nil {
		return s.readObject(cr, open, offset, limit, err)
	}
	return list, nil
}

// Segment returns a reader for the committed part of a segment.
func (s *Segments) Segment(cr *catalog.Range, open *catalog.OpenSegment) *Segment {
	end := cr.End()
	if cr.Open != nil && open.ID == cr.Open.ID {
		end = s.topic.HighWatermark(cr).End
	} else if g := cr.Segment(open.ID); g != nil {
		end = g.End
	}
	return &Segment{source: s, in: cr, open: open, End: end}
}

// barrierTimeout limits a best-effort catalog sync.
const barrierTimeout = time.Second

// Trimmed reports whether an offset of a range has been trimmed. It may sync the catalog, so it is meant for
// diagnosing a failed read.
func (s *Segments) Trimmed(id ident.RangeID, at ident.Offset) bool {
	gone := func() bool {
		s.topic.Refresh()
		cr, ok := s.info().Range(id)
		return !ok || at < cr.First().Offset
	}
	if gone() {
		return true
	}
	// Other stores may have applied the trim and deleted their replicas before this one learned of it.
	ctx, cancel := context.WithTimeout(context.Background(), barrierTimeout)
	defer cancel()
	return s.host.BarrierOf(ctx, s.name) == nil && gone()
}
