package logreader

import (
	"context"
	"errors"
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
	// undecided maps the ID of a range to an undecidedBatch.
	undecided sync.Map
}

// ReadRange reads committed batches from the segment that contains offset. The result is empty at the end of
// the range. If that segment has been replaced and is gone, the batches are those of its replacement, so the first may
// overlap the batches of an earlier call.
//
// The aborted batches of Kafka transactions become holes. The result ends before an undecided batch, and the error is unavailable if that
// is the first.
func (s *Segments) ReadRange(cr *catalog.Range, offset ident.Offset, limit storage.Limit) (storage.Batches, error) {
	list, err := s.readRange(cr, offset, limit, readCommitted)
	return list.Batches, err
}

func (s *Segments) readRange(cr *catalog.Range, offset ident.Offset, limit storage.Limit, level isolation) (list rangeRead, err error) {
	open, ok := cr.Find(offset)
	if !ok {
		return list, nil
	}
	if level == readCommitted && s.isStillUndecided(cr, open.ID, offset) {
		return list, errUndecided
	}
	if list.Batches, err = s.readOpen(cr, &open, offset, limit); err == nil && level == readCommitted {
		if err = s.keepDecided(cr, &open, &list); isHeld(err) {
			return list, err
		}
	}
	if err == nil {
		if lost, ok := inheritedLoss(cr, offset); ok && offset < lost {
			list.List, err = endBeforeLoss(list.List, lost)
		}
		return list, err
	}
	var next *Segment
	changed := s.catchUp(func() bool {
		next = s.replacementOf(cr.ID, &open)
		return next != nil || s.isTrimmed(cr.ID, offset)
	})
	switch {
	case next != nil && offset >= next.in.First().Offset && s.lostAt(next.in, offset) == nil:
		return s.readRange(next.in, offset, limit, level)
	case changed || errors.Is(err, errOutdatedSegment):
		err = storage.ErrOutOfRange // the current catalog shows the caller that the offset is trimmed or lost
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
	return s.catchUp(func() bool { return s.isTrimmed(id, at) })
}

func (s *Segments) isTrimmed(id ident.RangeID, at ident.Offset) bool {
	cr, ok := s.info().Range(id)
	return !ok || at < cr.First().Offset
}

// catchUp reports whether a change that would explain a failed read has happened. It checks the local catalog, and then syncs it and
// checks again, because other stores may have applied the change and deleted their replicas before this one learned of it.
func (s *Segments) catchUp(happened func() bool) bool {
	if s.topic.Refresh(); happened() {
		return true
	}
	ctx, cancel := context.WithTimeout(context.Background(), barrierTimeout)
	defer cancel()
	if s.host.BarrierOf(ctx, s.name) != nil {
		return false
	}
	s.topic.Refresh()
	return happened()
}

// replacementOf returns a reader of the segment that has replaced old in the current snapshot, or nil.
func (s *Segments) replacementOf(in ident.RangeID, old *catalog.OpenSegment) *Segment {
	cr, ok := s.info().Range(in)
	if !ok || old.Base >= cr.End() {
		return nil
	}
	// In another epoch, the offsets belong to other records: a crash has lost those of old.
	now, ok := cr.Find(old.Base)
	if !ok || now.ID <= old.ID || now.Epoch != old.Epoch {
		return nil
	}
	return s.Segment(cr, &now)
}
