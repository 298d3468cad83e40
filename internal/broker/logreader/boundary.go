package logreader

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// boundary divides a topic's readable records into older and newer ones, with one offset per range. A range has older
// records only if its ancestors have no newer ones, so each key's older records precede its newer ones.
type boundary map[ident.RangeID]ident.Offset

// boundaryOf converts a cursor to one offset per range, which separates the records it has read from the rest.
// If the cursor has read further for some of a range's keys than for others, as a group's cursor can, the
// earliest of these offsets is used.
func boundaryOf(info *catalog.Topic, c cursors.Cursor) boundary {
	b := make(boundary, len(info.Ranges))
	unfinished := map[ident.RangeID]bool{}
	for _, cr := range info.Ranges {
		blocked := slices.ContainsFunc(cr.Parents, func(id ident.RangeID) bool { return unfinished[id] })
		at := cr.First().Offset
		if !blocked {
			at = max(at, readUpTo(cr, c))
		}
		b[cr.ID], unfinished[cr.ID] = at, blocked || at < cr.End()
	}
	return b
}

// readUpTo returns the offset before which a reader at c has read all records of a range.
func readUpTo(cr *catalog.Range, c cursors.Cursor) ident.Offset {
	at := ^ident.Offset(0)
	for _, e := range c.Entries {
		switch _, overlaps := e.KeyRange.Intersect(cr.KeyRange); {
		case !overlaps:
		case e.Place.Range < cr.ID:
			return 0
		case e.Place.Range == cr.ID:
			at = min(at, e.Place.Offset)
		default:
			at = min(at, cr.End())
		}
	}
	return at
}

// resolveBound converts the position at which a read or a trim starts or ends to a cursor. It fails unless the
// position covers all keys of the topic.
func (l *locator) resolveBound(ctx context.Context, s Start) (cursors.Cursor, error) {
	c, _, err := l.resolve(ctx, s)
	if err == nil && slices.ContainsFunc(c.Entries, func(e cursors.Entry) bool { return e.Unassigned() }) {
		err = status.New(status.InvalidArgument,
			"the position covers only some keys of topic %q: use a time, or a cursor of the whole topic", l.name.Short())
	}
	return c, err
}

// cursorAt returns a cursor that has read each range up to the given offset.
func (l *locator) cursorAt(info *catalog.Topic, b boundary) (cursors.Cursor, error) {
	c := cursors.Cursor{Topic: l.id, Entries: []cursors.Entry{{KeyRange: keyspace.Full()}}}
	for _, cr := range slices.Backward(info.Ranges) {
		if cr.Sealed() && b[cr.ID] >= cr.End() {
			continue
		}
		p, err := l.segments.placeAt(cr, b[cr.ID])
		if err != nil {
			return c, err
		}
		rewind(&c, cr.KeyRange, p)
	}
	return c, nil
}

// rewind sets the cursor's position for one key range to the given log location. The positions of other keys
// are unchanged.
func rewind(c *cursors.Cursor, keys keyspace.KeyRange, p cursors.Place) {
	overlaps := func(e cursors.Entry) bool { _, ok := e.KeyRange.Intersect(keys); return ok }
	from := slices.IndexFunc(c.Entries, overlaps)
	to := from + 1
	for to < len(c.Entries) && overlaps(c.Entries[to]) {
		to++
	}
	with := make([]cursors.Entry, 0, 3)
	if e := c.Entries[from]; e.KeyRange.First < keys.First {
		e.KeyRange.Last = keys.First - 1
		with = append(with, e)
	}
	with = append(with, cursors.Entry{KeyRange: keys, Place: p})
	if e := c.Entries[to-1]; e.KeyRange.Last > keys.Last {
		e.KeyRange.First = keys.Last + 1
		with = append(with, e)
	}
	c.Entries = slices.Replace(c.Entries, from, to, with...)
}

// limitParts makes a read stop at the boundary's offset in each range, and drops the ranges in which the read
// has already reached it. A nil boundary restricts nothing.
func (b boundary) limitParts(s *readResult, parts []rangePart) []rangePart {
	if b == nil {
		return parts
	}
	parts = slices.DeleteFunc(parts, func(p rangePart) bool { return s.place(&p).Offset >= b[p.cr.ID] })
	for i := range parts {
		if p := &parts[i]; p.Until == 0 || p.Until > b[p.cr.ID] {
			p.Until = b[p.cr.ID]
		}
	}
	return parts
}

// reachedBy reports whether a reader at c has no records left before the boundary.
func (b boundary) reachedBy(info *catalog.Topic, c cursors.Cursor) bool {
	return !slices.ContainsFunc(info.Ranges, func(cr *catalog.Range) bool {
		return max(readUpTo(cr, c), cr.First().Offset) < b[cr.ID]
	})
}
