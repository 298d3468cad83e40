package lineage

import (
	"sort"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
)

// past says whether a reader at p has read everything of its key range that is before end. The ranges
// that hold a position one after another have rising ids, and within a range epochs and offsets
// rise. A later epoch at a lower offset means that the end was lost in a crash, see R11.
func (p Place) past(end Place) bool {
	if p.Range != end.Range {
		return p.Range > end.Range
	}
	return p.Offset >= end.Offset || p.Epoch > end.Epoch
}

// Reached says whether a reader at c has read everything that is before end. The two are of one
// topic, and end has a place in every key range.
func (c Cursor) Reached(end Cursor) bool {
	reached := c.Topic == end.Topic
	beside(c.Entries, end.Entries, func(_ keyspace.KeyRange, at, end Place) {
		reached = reached && (at.Range == 0 || at.past(end))
	})
	return reached
}

// Behind gives the key ranges in which a reader at c has not read everything that is before end, in
// order. The two are of one topic, and have a place in every key range.
func (c Cursor) Behind(end Cursor) (keyRanges []keyspace.KeyRange) {
	beside(c.Entries, end.Entries, func(keyRange keyspace.KeyRange, at, end Place) {
		if !at.past(end) {
			keyRanges = append(keyRanges, keyRange)
		}
	})
	return keyRanges
}

// Until is the cursor of a reader at c that has ignored everything behind end: in each key range the
// earlier place of the two.
func (c Cursor) Until(end Cursor) Cursor {
	out := Cursor{Topic: c.Topic, Gaps: c.Gaps}
	beside(c.Entries, end.Entries, func(keyRange keyspace.KeyRange, at, end Place) {
		if at.Range != 0 && at.past(end) {
			at = end
		}
		out.push(Entry{keyRange, at})
	})
	return out
}

// Later has in each key range the later place of two cursors.
func (c Cursor) Later(o Cursor) Cursor {
	out := Cursor{Topic: c.Topic, Gaps: c.Gaps}
	beside(c.Entries, o.Entries, func(keyRange keyspace.KeyRange, at, other Place) {
		if other.past(at) {
			at = other
		}
		out.push(Entry{keyRange, at})
	})
	return out
}

// Bounds gives c with all its entries in a range at the earliest of their places, and with all at the latest.
func (c Cursor) Bounds() (earliest, latest Cursor) {
	first, last := map[ident.RangeID]Place{}, map[ident.RangeID]Place{}
	for _, e := range c.Entries {
		id := e.Place.Range
		if p, ok := first[id]; !ok || e.Place.Offset < p.Offset {
			first[id] = e.Place
		}
		if e.Place.Offset >= last[id].Offset {
			last[id] = e.Place
		}
	}
	earliest.Topic, latest.Topic = c.Topic, c.Topic
	for _, e := range c.Entries {
		earliest.push(Entry{e.KeyRange, first[e.Place.Range]})
		latest.push(Entry{e.KeyRange, last[e.Place.Range]})
	}
	return earliest, latest
}

// Has says whether a record was there when c was the end of its topic: one that stood at an epoch
// and offset first, and whose key has a position.
func (c Cursor) Has(at ident.Position, epoch ident.Epoch, offset ident.Offset) bool {
	end := c.entryOf(at).Place
	return epoch < end.Epoch || epoch == end.Epoch && offset < end.Offset
}

// entryOf gives the entry whose key range has a position.
func (c Cursor) entryOf(at ident.Position) *Entry {
	return &c.Entries[sort.Search(len(c.Entries)-1, func(i int) bool { return at <= c.Entries[i].KeyRange.Last })]
}

// beside calls f for each key range in which neither of two lists of entries changes. Both tile the
// keyspace.
func beside(a, b []Entry, f func(keyRange keyspace.KeyRange, a, b Place)) {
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
