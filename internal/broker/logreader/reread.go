package logreader

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// ErrCompacted means that a record was trimmed after its location was looked up. If it was still live,
// compaction has copied it, and the caller should look it up again.
var ErrCompacted = errors.New("the record was moved or removed by compaction")

// BatchAt reads the batch that contains the record at p. The result is empty if p is beyond the known high
// watermark.
func (s *Segments) BatchAt(p keyindex.Place) (storage.Batches, error) {
	cr, ok := s.info().Range(p.Range)
	if !ok || p.Offset < cr.First().Offset {
		return storage.Batches{}, ErrCompacted
	}
	list, err := s.ReadRange(cr, p.Offset, storage.Limit{Records: 1})
	gone := errors.Is(err, storage.ErrOutOfRange)
	if err == nil && len(list.List) == 0 {
		// The range may have been sealed and its last segment trimmed since the lookup.
		gone = s.Trimmed(p.Range, p.Offset)
	}
	if gone {
		list.Release()
		return storage.Batches{}, ErrCompacted
	}
	return list, err
}

// CommittedAt is like BatchAt for a record that the caller knows to be committed. It syncs the high watermarks
// if they do not cover the record yet.
func (s *Segments) CommittedAt(ctx context.Context, p keyindex.Place) (storage.Batches, error) {
	s.topic.Refresh() // the record may be in a segment that was just opened
	list, err := s.BatchAt(p)
	if err != nil && !isHeld(err) || len(list.List) > 0 {
		return list, err
	}
	if err := s.topic.SyncWatermarks(ctx); err != nil {
		return list, err
	}
	return s.BatchAt(p)
}

// ReadAt positions r so that its next record is the one at p, which must be in the first of the given batches. If that
// record has been removed from its batch, r has no next record and no error.
func ReadAt(r *batch.Reader, list storage.Batches, p keyindex.Place) error {
	if err := resetTo(r, list, p); err != nil {
		return err
	}
	if !r.SkipTo(p.Offset) && r.Err() == nil {
		r.Clear()
	}
	return nil
}

func resetTo(r *batch.Reader, list storage.Batches, p keyindex.Place) error {
	if len(list.List) == 0 {
		return status.New(status.DataCorrupt, "indexed record is missing at offset %v of range %v", p.Offset, p.Range)
	}
	return r.Reset(list.List[0])
}

// RecordsAt rereads the records at the given locations, which this or another broker has read before. It calls
// f for each record that has not been trimmed or removed. f must not retain v or its contents.
func (s *Segments) RecordsAt(ctx context.Context, places []keyindex.Place, f func(i int, h *batch.Header, v *batch.View)) error {
	s.topic.Refresh()
	var r batch.Reader
	for i := 0; i < len(places); i++ {
		list, err := s.existingBatchAt(ctx, places[i])
		if errors.Is(err, ErrCompacted) {
			continue
		}
		if err != nil {
			return err
		}
		// Reading and verifying a batch costs far more than decoding one of its records, so take all the records
		// that follow in the same batch. Otherwise redelivering a claim can take longer than its lease.
		err = resetTo(&r, list, places[i])
		for more := err == nil; more; {
			if r.SkipTo(places[i].Offset) && r.Next() {
				f(i, r.Header(), r.Record())
			}
			if more = i+1 < len(places) && followsInBatch(places[i+1], places[i], r.Header()); more {
				i++
			}
		}
		list.Release()
		if err = errors.Join(err, r.Err()); err != nil {
			return err
		}
	}
	return nil
}

// followsInBatch reports whether next comes after p in the batch that contains p, whose header is h.
func followsInBatch(next, p keyindex.Place, h *batch.Header) bool {
	return next.Range == p.Range && p.Offset < next.Offset && next.Offset < h.End()
}

// existingBatchAt is like CommittedAt, but returns ErrCompacted only if the catalog confirms that the record
// was trimmed. If the reachable replicas merely lack it, the error is unavailable.
func (s *Segments) existingBatchAt(ctx context.Context, p keyindex.Place) (storage.Batches, error) {
	list, err := s.CommittedAt(ctx, p)
	if errors.Is(err, ErrCompacted) && !s.Trimmed(p.Range, p.Offset) {
		err = status.New(status.Unavailable, "the record at offset %v of range %v is unavailable", p.Offset, p.Range)
	}
	return list, err
}
