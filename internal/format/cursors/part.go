package cursors

import (
	"encoding/binary"
	"math/bits"
	"sort"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
)

// Part describes the next read from one range. A cursor has one entry (a key range and a log location) for each
// subset of keys, and one read can serve all entries that are at the same offset of the same range. It starts
// at that offset and returns only the records in those entries' key ranges. See [Position].
type Part struct {
	// Entry is the index in Cursor.Entries of the first key range that this read serves. More holds the indexes
	// of any others.
	Entry int
	More  []int
	// Whole is set if the read covers all keys of the range, so that no record needs to be filtered out.
	Whole bool
	// Until is the offset at which the read stops, or 0 for no limit. It is the next offset up to which the
	// reader has already read other keys of this range. From there on, a single read can serve both sets of
	// keys.
	Until ident.Offset
}

// Parts returns the reads that a reader with the normalized cursor c can make now, at most one per range.
//
// Reading some of a range's keys costs as much as reading all of them. A cursor entry therefore waits for the
// reader's other entries that are still in an ancestor range or at a lower offset of the same range, and they
// then advance together. The entry that is furthest behind never waits, so the reader always makes progress.
func (g *Graph) Parts(c *Cursor) []Part {
	parts := make([]Part, 0, len(c.Entries))
	for i := range c.Entries {
		e := &c.Entries[i]
		if e.Unassigned() {
			continue
		}
		r, ok := g.Find(e.Place.Range)
		if !ok {
			continue
		}
		if r.KeyRange == e.KeyRange {
			parts = append(parts, Part{Entry: i, Whole: true})
		} else if p, ok := c.part(r, i); ok {
			parts = append(parts, p)
		}
	}
	return parts
}

// part returns the next read for a cursor entry that covers only some of the keys of the range r. It returns
// false if the entry must wait for others to catch up, or if the read for another entry already serves it.
func (c *Cursor) part(r *Range, entry int) (Part, bool) {
	p, at := Part{Entry: entry}, c.Entries[entry].Place
	first := sort.Search(len(c.Entries), func(i int) bool { return c.Entries[i].KeyRange.Last >= r.KeyRange.First })
	for i := first; i < len(c.Entries) && c.Entries[i].KeyRange.First <= r.KeyRange.Last; i++ {
		other := &c.Entries[i]
		switch x := other.Place; {
		case i == entry || other.Unassigned() || x.Range > at.Range:
		case x.Range < at.Range || x.Offset < at.Offset, x.Offset == at.Offset && i < entry:
			return p, false
		case x.Offset == at.Offset:
			p.More = append(p.More, i)
		case p.Until == 0 || x.Offset < p.Until:
			p.Until = x.Offset
		}
	}
	return p, true
}

// Readable reports whether a cursor entry covers all keys of the range that it points into.
func (g *Graph) Readable(e *Entry) bool {
	r, ok := g.Find(e.Place.Range)
	return ok && r.KeyRange == e.KeyRange
}

// Position returns the keyspace position of a record within a range. When a range's keys are read in several
// subsets, it determines which subset the record belongs to. For a record without a key, the position is
// derived from the offset, which spreads such records evenly. Stored cursors depend on this mapping, so it must
// never change.
func Position(keyRange keyspace.KeyRange, key []byte, offset ident.Offset) ident.Position {
	if key != nil {
		return keyspace.Place(keyRange, keyspace.PositionOf(key))
	}
	var b [8]byte
	binary.LittleEndian.PutUint64(b[:], uint64(offset))
	at := keyspace.PositionOf(b[:])
	if keyRange == keyspace.Full() {
		return at
	}
	share, _ := bits.Mul64(uint64(at), uint64(keyRange.Last-keyRange.First)+1)
	return keyRange.First + ident.Position(share)
}
