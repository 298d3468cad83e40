package cursors

import (
	"sort"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
)

// past reports whether a reader at p has read everything in its key range that precedes the given end location.
// Locations can be compared because the successive ranges that hold a key have increasing IDs, and epochs and
// offsets increase within a range. A later epoch at a lower offset means that the tail of the log was lost in a
// crash (R11); the reader then counts as having passed the end.
func (p Place) past(end Place) bool {
	if p.Range != end.Range {
		return p.Range > end.Range
	}
	return p.Offset >= end.Offset || p.Epoch > end.Epoch
}

// Reached reports whether a reader at c has read everything before the given end cursor, which must cover the
// whole keyspace. It returns false for cursors of different topics.
func (c Cursor) Reached(end Cursor) bool {
	reached := c.Topic == end.Topic
	zipEntries(c.Entries, end.Entries, func(_ keyspace.KeyRange, at, end Place) {
		reached = reached && (at.Range == 0 || at.past(end))
	})
	return reached
}

// Behind returns, in order, the key ranges in which a reader at c has not yet reached the given end cursor.
// Both cursors must belong to the same topic and cover the whole keyspace.
func (c Cursor) Behind(end Cursor) (keyRanges []keyspace.KeyRange) {
	zipEntries(c.Entries, end.Entries, func(keyRange keyspace.KeyRange, at, end Place) {
		if !at.past(end) {
			keyRanges = append(keyRanges, keyRange)
		}
	})
	return keyRanges
}

// Until returns c limited so that it does not pass the given end cursor. In each key range, the result has the
// earlier of their two log locations.
func (c Cursor) Until(end Cursor) Cursor {
	out := Cursor{Topic: c.Topic, Gaps: c.Gaps}
	zipEntries(c.Entries, end.Entries, func(keyRange keyspace.KeyRange, at, end Place) {
		if at.Range != 0 && at.past(end) {
			at = end
		}
		out.push(Entry{keyRange, at})
	})
	return out
}

// Later combines two cursors. In each key range, the result has the later of their two log locations.
func (c Cursor) Later(o Cursor) Cursor {
	out := Cursor{Topic: c.Topic, Gaps: c.Gaps}
	zipEntries(c.Entries, o.Entries, func(keyRange keyspace.KeyRange, at, other Place) {
		if other.past(at) {
			at = other
		}
		out.push(Entry{keyRange, at})
	})
	return out
}

// Has reports whether a record had already been written when the cursor c was taken at the end of the topic.
// The record is identified by its key's position in the keyspace, and by the epoch and offset at which it was
// originally written.
func (c Cursor) Has(at ident.Position, epoch ident.Epoch, offset ident.Offset) bool {
	end := c.entryOf(at).Place
	return epoch < end.Epoch || epoch == end.Epoch && offset < end.Offset
}

// entryOf returns the entry whose key range contains the given position.
func (c Cursor) entryOf(at ident.Position) *Entry {
	return &c.Entries[sort.Search(len(c.Entries)-1, func(i int) bool { return at <= c.Entries[i].KeyRange.Last })]
}

// zipEntries walks two cursors in key order. It calls f for each key range in which an entry of the first
// overlaps an entry of the second, with the log locations of both. Each cursor must cover the keyspace without
// overlap.
func zipEntries(a, b []Entry, f func(keyRange keyspace.KeyRange, a, b Place)) {
	for i, j := 0, 0; i < len(a) && j < len(b); {
		if keyRange, ok := a[i].KeyRange.Intersect(b[j].KeyRange); ok {
			f(keyRange, a[i].Place, b[j].Place)
		}
		if a[i].KeyRange.Last <= b[j].KeyRange.Last {
			i++
		} else {
			j++
		}
	}
}
