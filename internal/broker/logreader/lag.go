package logreader

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// Lag is how far a reader is behind the end of a topic.
type Lag struct {
	// Records is the number of unread user records. For a reader that compaction has overtaken, it includes the copies
	// that stand in for the records that it missed. It also includes those that were removed from thinned batches,
	// aborted ones, and those that wait for a Kafka transaction.
	Records uint64
	// Oldest is the append time of the oldest unread record, or 0 if there is none. If that record cannot be read
	// now, it is the time of the last record of its segment.
	Oldest ident.Timestamp
	// InBucket is set if some of the unread records are only in the bucket.
	InBucket bool
	// Estimated is set if Records is not exact, for example if the reader covers only some of a range's keys.
	Estimated bool
	// AtLeast is the number of records at offsets that the reader has yet to read for all keys of their range, and
	// AtMost the number at offsets that it has yet to read for any key.
	AtLeast, AtMost uint64
}

// Lag returns the lag of a cursor, counting all records acknowledged before the call.
func (l *Log) Lag(ctx context.Context, c cursors.Cursor) (lag Lag, err error) {
	if err := l.topic.SyncWatermarks(ctx); err != nil {
		return lag, err
	}
	if lag = l.unreadRecords(c); lag.Records == 0 {
		return Lag{}, nil
	}
	l.eachUnread(c, func(a unreadSpan) {
		at, e := l.segments.estimateAppendTime(a.cr, a.from, a.to)
		lag.InBucket = lag.InBucket || a.from < firstLocal(a.cr)
		if err = errors.Join(err, e); at > 0 && (lag.Oldest == 0 || at < lag.Oldest) {
			lag.Oldest = at
		}
	})
	return lag, err
}

// AppendTime returns the append time of the record at p, which a reader has seen, or 0 if it has been removed. It does not
// wait long for the bucket, and estimates the time like Lag.Oldest.
func (s *Segments) AppendTime(ctx context.Context, p keyindex.Place) (at ident.Timestamp, err error) {
	s.topic.Refresh()
	if cr, ok := s.info().Range(p.Range); ok && p.Offset >= cr.First().Offset && s.SourceOf(p).Bucket {
		return s.estimateAppendTime(cr, p.Offset, p.Offset+1)
	}
	err = s.RecordsAt(ctx, []keyindex.Place{p}, func(_ int, h *batch.Header, _ *batch.View) { at = h.AppendTime })
	if cr, ok := s.info().Range(p.Range); ok && err != nil {
		if errors.Is(err, errUndecided) {
			return s.estimateAppendTime(cr, p.Offset, p.Offset+1)
		}
		return segmentTime(cr, p.Offset, err)
	}
	return at, err
}

// estimateAppendTime is like firstAppendTime, but falls back to the catalog, because ages matter most during an outage.
func (s *Segments) estimateAppendTime(cr *catalog.Range, from, to ident.Offset) (ident.Timestamp, error) {
	at, err := s.firstAppendTime(cr, from, to, true)
	if err != nil {
		return segmentTime(cr, from, err)
	}
	return at, nil
}

// segmentTime returns the time of the last record of the sealed segment with an offset whose read has failed. It returns
// the failure instead if the segment is open, or its replicas are corrupt.
func segmentTime(cr *catalog.Range, at ident.Offset, failure error) (ident.Timestamp, error) {
	open, _ := cr.Find(at)
	if g := cr.Segment(open.ID); g != nil && (g.Released() || status.CodeOf(failure) == status.Unavailable) {
		return g.LastTime, nil
	}
	return 0, failure
}

// LagRecords returns the number of unread user records for each cursor, counting all records acknowledged
// before the call.
func (l *Log) LagRecords(ctx context.Context, readers []cursors.Cursor) ([]uint64, error) {
	if err := l.topic.SyncWatermarks(ctx); err != nil {
		return nil, err
	}
	records := make([]uint64, len(readers))
	for i, c := range readers {
		records[i] = l.unreadRecords(c).Records
	}
	return records, nil
}

// EachUnread calls f with the start of each run of records that the cursor has yet to read. A range can occur
// more than once.
func (l *Log) EachUnread(c cursors.Cursor, f func(cr *catalog.Range, from ident.Offset)) {
	l.eachUnread(c, func(a unreadSpan) { f(a.cr, a.from) })
}
