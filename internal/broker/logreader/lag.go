package logreader

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Lag is how far a reader is behind the end of a topic.
type Lag struct {
	// Records is the number of unread user records. For a reader that compaction has overtaken, it includes the copies
	// that stand in for the records that it missed.
	Records uint64
	// Oldest is the append time of the oldest unread record, or 0 if there is none. If that record is in a bucket
	// that cannot be read, it is the time of the last record of its segment.
	Oldest ident.Timestamp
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
		at, e := l.firstAppendTime(a.cr, a.from, a.to)
		if open, _ := a.cr.Find(a.from); e != nil && open.ID != 0 && open.Released() {
			// The lag matters most when the bucket is down, so estimate the time from the catalog.
			at, e = a.cr.Segment(open.ID).LastTime, nil
		}
		if err = errors.Join(err, e); at > 0 && (lag.Oldest == 0 || at < lag.Oldest) {
			lag.Oldest = at
		}
	})
	return lag, err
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

// firstAppendTime returns the append time of the first user record in [from, to), or 0 if there is none.
func (l *Log) firstAppendTime(cr *catalog.Range, from, to ident.Offset) (ident.Timestamp, error) {
	for _, open := range cr.All() {
		seg := l.Segment(cr, &open)
		if open.Released() && from < seg.End && open.Base < to {
			next, err := l.nextReleasedRecord(cr, &open, max(from, open.Base))
			if err != nil || next.Time != 0 && next.Offset < to {
				return next.Time, err
			}
			continue
		}
		for b, err := range seg.Scan(max(from, open.Base), min(to, seg.End)) {
			if err != nil {
				return 0, err
			}
			h, err := batch.ParseHeader(b)
			if err != nil || h.Kind == batch.Data {
				return h.AppendTime, err
			}
		}
	}
	return 0, nil
}

// Resolve returns the normalized cursor for a start position.
func (l *Log) Resolve(ctx context.Context, s Start) (cursors.Cursor, error) {
	at, _, err := l.resolve(ctx, s)
	if err != nil {
		return at, err
	}
	f, err := l.graph(l.topic.State()).Normalize(at)
	return f.Cursor, err
}

// Normalize returns the canonical form of a cursor for the topic's current ranges.
func (l *Log) Normalize(c cursors.Cursor) (cursors.Cursor, error) {
	l.topic.Refresh()
	f, err := l.graph(l.topic.State()).Normalize(c)
	return f.Cursor, err
}

// EachUnread calls f with the start of each run of records that the cursor has yet to read. A range can occur
// more than once.
func (l *Log) EachUnread(c cursors.Cursor, f func(cr *catalog.Range, from ident.Offset)) {
	l.eachUnread(c, func(a unreadSpan) { f(a.cr, a.from) })
}
