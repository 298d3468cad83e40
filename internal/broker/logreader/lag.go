package logreader

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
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
		at, e := l.segments.firstAppendTime(a.cr, a.from, a.to)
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

// EachUnread calls f with the start of each run of records that the cursor has yet to read. A range can occur
// more than once.
func (l *Log) EachUnread(c cursors.Cursor, f func(cr *catalog.Range, from ident.Offset)) {
	l.eachUnread(c, func(a unreadSpan) { f(a.cr, a.from) })
}
