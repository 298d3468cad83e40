package stream

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/lineage"
)

// Lag is how far a reader is behind the end of a topic.
type Lag struct {
	// Records counts those of users.
	Records uint64
	// Oldest is when the first of them was appended, 0 if there is none.
	Oldest ident.Timestamp
	// Estimated says that Records is not exact, as for a reader of a part of a range.
	Estimated bool
}

// Lag says how far a reader with a cursor is behind all that was acknowledged before the call.
func (l *Log) Lag(ctx context.Context, c lineage.Cursor) (lag Lag, err error) {
	if err := l.topic.Current(ctx); err != nil {
		return lag, err
	}
	records, exact := l.usersAhead(c)
	lag.Records, lag.Estimated = records, !exact && records > 0
	if lag.Records == 0 {
		return lag, nil
	}
	l.eachAhead(c, func(a ahead) {
		at, e := l.firstWritten(a.cr, a.from, a.to)
		if err = errors.Join(err, e); at > 0 && (lag.Oldest == 0 || at < lag.Oldest) {
			lag.Oldest = at
		}
	})
	return lag, err
}

// Behind counts the records of users that lie before each of some readers, as far as they were
// acknowledged before the call.
func (l *Log) Behind(ctx context.Context, readers []lineage.Cursor) ([]uint64, error) {
	if err := l.topic.Current(ctx); err != nil {
		return nil, err
	}
	records := make([]uint64, len(readers))
	for i, c := range readers {
		records[i], _ = l.usersAhead(c)
	}
	return records, nil
}

// firstWritten is when the first record of users in a stretch of a range was appended.
func (l *Log) firstWritten(cr *catalog.Range, from, to ident.Offset) (ident.Timestamp, error) {
	for _, open := range cr.All() {
		seg := l.Segment(cr, &open)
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

// Resolve is the cursor at which a reading begins, in normal form.
func (l *Log) Resolve(ctx context.Context, s Start) (lineage.Cursor, error) {
	at, _, err := l.resolve(ctx, s)
	if err != nil {
		return at, err
	}
	f, err := l.graph(l.topic.State()).Normalize(at)
	return f.Cursor, err
}

// Normalize is the cursor with which a reading goes on.
func (l *Log) Normalize(c lineage.Cursor) (lineage.Cursor, error) {
	l.topic.Refresh()
	f, err := l.graph(l.topic.State()).Normalize(c)
	return f.Cursor, err
}

// EachAhead calls f for the stretches of each range that lie before a reader.
func (l *Log) EachAhead(c lineage.Cursor, f func(cr *catalog.Range, from ident.Offset)) {
	l.eachAhead(c, func(a ahead) { f(a.cr, a.from) })
}
