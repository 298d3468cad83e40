package logreader

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// unreadSpan is a run of offsets in one range that a reader has yet to read.
type unreadSpan struct {
	cr       *catalog.Range
	from, to ident.Offset
	// width is the number of key hashes that the reader has yet to read at these offsets. 0 means the whole
	// keyspace.
	width uint64
}

// readerShare estimates how many of n records in the span belong to the reader, assuming evenly distributed
// keys. It returns at least 1 if n is positive.
func (a *unreadSpan) readerShare(n uint64) uint64 {
	if a.width == keyRangeWidth(a.cr.KeyRange) {
		return n
	}
	hi, lo := bits.Mul64(n, a.width)
	if all := keyRangeWidth(a.cr.KeyRange); all > 0 {
		hi, _ = bits.Div64(hi, lo, all)
	}
	return min(n, hi+1)
}

// keyRangeWidth returns the number of positions in a key range. It wraps to 0 for the whole key space.
func keyRangeWidth(b keyspace.KeyRange) uint64 { return uint64(b.Last-b.First) + 1 }

// eachUnread calls f for each unread span of each range. A range has several spans if the cursor is at
// different offsets for different parts of its key range.
func (l *Log) eachUnread(c cursors.Cursor, f func(unreadSpan)) {
	state := l.topic.State()
	var stretches []unreadSpan
	for _, cr := range state.Info.Ranges {
		end := l.segments.Committed(cr).Offset
		stretches = stretches[:0]
		// For each of its key ranges that overlaps this range, the cursor is either in an ancestor (so all of
		// this range is unread), in this range, or in a descendant (so nothing is unread).
		for i := range c.Entries {
			e := &c.Entries[i]
			both, ok := e.KeyRange.Intersect(cr.KeyRange)
			if !ok || e.Unassigned() || e.Place.Range > cr.ID {
				continue
			}
			at := cr.First().Offset
			if e.Place.Range == cr.ID {
				at = max(at, e.Place.Offset)
			}
			if at < end {
				stretches = append(stretches, unreadSpan{cr, at, end, keyRangeWidth(both)})
			}
		}
		slices.SortFunc(stretches, func(a, b unreadSpan) int { return cmp.Compare(a.from, b.from) })
		width := uint64(0)
		for i, a := range stretches {
			width += a.width
			if i+1 < len(stretches) {
				a.to = stretches[i+1].from
			}
			if a.width = width; a.from < a.to {
				f(a)
			}
		}
	}
}

// countUnread estimates the number of unread records from offsets alone, so it includes internal records.
func (l *Log) countUnread(c cursors.Cursor) (n uint64) {
	l.eachUnread(c, func(a unreadSpan) { n += a.readerShare(uint64(a.to - a.from)) })
	return n
}

// countUnreadUser returns the lag of a cursor, except for its Oldest field. The count is an estimate if a segment
// cannot be read or the cursor covers only part of a range.
func (l *Log) countUnreadUser(c cursors.Cursor) (lag Lag) {
	l.eachUnread(c, func(a unreadSpan) {
		users := uint64(a.to - a.from)
		before, ok := l.usersBeforeCursor(c, a.cr, a.from)
		end, ok2 := l.usersBeforeCursor(c, a.cr, a.to)
		if ok = ok && before <= end; ok && ok2 {
			users = end - before
		}
		allKeys := a.width == keyRangeWidth(a.cr.KeyRange)
		lag.Estimated = lag.Estimated || !ok || !ok2 || !allKeys
		lag.Records += a.readerShare(users)
		if lag.AtMost += users; allKeys {
			lag.AtLeast += users
		}
	})
	return lag
}

// usersBeforeCursor is like usersBefore. For a segment that is stored only in the bucket, it takes the count from the
// cursor or the catalog if possible, so that computing the lag needs no request to the bucket.
func (l *Log) usersBeforeCursor(c cursors.Cursor, cr *catalog.Range, at ident.Offset) (uint64, bool) {
	if open, ok := cr.Find(at); ok && open.Released() {
		if first := cr.First(); at == first.Offset {
			return first.UserBefore, true
		}
		for _, e := range c.Entries {
			if e.Place.Range == cr.ID && e.Place.Offset == at {
				return e.Place.Users(), true
			}
		}
	}
	return l.segments.usersBefore(cr, at)
}
