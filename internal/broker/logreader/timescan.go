package logreader

import (
	"context"
	"errors"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// This file reads the producers' times of a segment's records. As in Kafka, aborted and undecided records count.

const (
	// timeReadBytes is the stored size of one read, and so of a block in the timeCache.
	timeReadBytes = 1 << 20
	// summaryBlockBytes is the stored size of a block in the catalog, unless the segment would have too many blocks.
	summaryBlockBytes = 16 << 20
)

// timeReaders holds readers with their decompression buffers.
var timeReaders = sync.Pool{New: func() any { return new(batch.Reader) }}

// timeRead describes one read of a segment.
type timeRead struct {
	// next is the offset at which to continue, and bytes the stored size of the batches.
	next  ident.Offset
	bytes int
	// lost is set if the records up to next are permanently lost.
	lost bool
}

// batchVisitor receives a data batch, of which only the records from index skip on count. r is a reader for its use.
type batchVisitor func(r *batch.Reader, b []byte, h *batch.Header, skip int) error

// readTimes makes one read of the offsets [from, to), which lie in one segment, and calls visit for its data batches. Unless
// it fails, it advances.
func (s *Segments) readTimes(ctx context.Context, cr *catalog.Range, from, to ident.Offset, visit batchVisitor) (timeRead, error) {
	open, _ := cr.Find(from)
	release, err := s.cache.times.acquireRead(ctx, open.Released())
	if err != nil {
		return timeRead{}, err
	}
	defer release()
	if lost := s.lostAt(cr, from); lost != nil {
		return timeRead{next: min(lost.offset, to), lost: true}, nil
	}
	batches, err := s.readRange(cr, from, storage.Limit{Bytes: timeReadBytes, Records: int(min(to-from, 1<<30))}, readUncommitted)
	if errors.Is(err, errLost) && s.markLost(cr, from) {
		if lost := s.lostAt(cr, from); lost != nil {
			return timeRead{next: min(lost.offset, to), lost: true}, nil
		}
	}
	if err != nil {
		return timeRead{}, err
	}
	defer batches.Release()
	r := timeReaders.Get().(*batch.Reader)
	defer timeReaders.Put(r)
	read := timeRead{next: from}
	for i := 0; i < len(batches.List) && read.next < to; i++ {
		b := batches.List[i]
		h, err := batch.ParseHeader(b)
		if err == nil && h.Kind == batch.Data {
			err = visit(r, b, &h, int(max(from, h.Base)-h.Base))
		}
		if err != nil {
			return timeRead{}, status.New(status.DataCorrupt, "segment %v has a corrupt batch at offset %d: %w", open.ID, read.next, err)
		}
		read.next, read.bytes = h.End(), read.bytes+len(b)
	}
	if read.next <= from {
		return timeRead{}, storage.ErrOutOfRange
	}
	return read, nil
}

// readHighest is like readTimes, and returns the highest time of the user records that it has read, or catalog.NoTime.
func (s *Segments) readHighest(ctx context.Context, cr *catalog.Range, from, to ident.Offset) (ident.Timestamp, timeRead, error) {
	highest := catalog.NoTime
	read, err := s.readTimes(ctx, cr, from, to, func(r *batch.Reader, b []byte, h *batch.Header, skip int) error {
		if t, known := batch.HighestTime(b, h); known && skip == 0 {
			highest = max(highest, t)
			return nil
		}
		if err := r.Reset(b); err != nil {
			return err
		}
		for r.Skip(skip); r.Next(); {
			highest = max(highest, r.Record().Time)
		}
		return r.Err()
	})
	return highest, read, err
}

// SummarizeTimes reads a sealed segment and returns its time summary for the catalog. It calls pace before each read.
func (s *Segments) SummarizeTimes(ctx context.Context, cr *catalog.Range, g *catalog.SealedSegment, pace func(context.Context)) ([]catalog.TimeBlock, error) {
	blockBytes := max(summaryBlockBytes, g.Bytes/catalog.MaxSegmentTimeBlocks)
	var blocks []catalog.TimeBlock
	highest, bytes := catalog.NoTime, uint64(0)
	for at := max(g.Base, cr.First().Offset); at < g.End; {
		pace(ctx)
		t, read, err := s.readHighest(ctx, cr, at, g.End)
		if err != nil {
			return nil, err
		}
		if read.lost {
			t = catalog.UnknownTime // a summary is permanent, so it does not rely on one node's view of a loss
		}
		at, highest, bytes = read.next, max(highest, t), bytes+uint64(read.bytes)
		if bytes >= blockBytes && at < g.End && len(blocks)+1 < catalog.MaxSegmentTimeBlocks {
			blocks = append(blocks, catalog.TimeBlock{End: at, Highest: highest})
			highest, bytes = catalog.NoTime, 0
		}
	}
	return append(blocks, catalog.TimeBlock{End: g.End, Highest: highest}), nil
}
