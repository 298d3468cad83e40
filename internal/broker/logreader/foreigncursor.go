package logreader

import (
	"cmp"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// A restored cluster shares its topic IDs and the start of its logs with the original cluster and with other restores.
// This file recognizes the cursors that those clusters issued after the histories diverged.

// maxIdleEpochs is more than the number of leaders that a range can have in a row without a write.
const maxIdleEpochs = 1 << 20

// hasForeignEpoch reports whether a position was issued by a restored cluster of which the range has no records. Its
// offset then says nothing about which records the reader has seen.
//
// That cluster may also be an ancestor of this one that never wrote to the range. The two cases look the same, and a
// needless gap is better than a silent skip.
func hasForeignEpoch(cr *catalog.Range, at cursors.Place) bool {
	segments := cr.All()
	later, next := slices.IndexFunc(segments, func(g catalog.OpenSegment) bool { return g.Epoch > at.Epoch }), cr.Epoch
	if later >= 0 {
		next = segments[later].Epoch
	} else {
		later = len(segments)
	}
	return later > 0 && at.Offset > cr.Start && areFarApart(segments[later-1].Epoch, at.Epoch) && areFarApart(at.Epoch, next)
}

// areFarApart reports whether two epochs of a range belong to different clusters.
func areFarApart(earlier, later ident.Epoch) bool { return earlier+maxIdleEpochs < later }

// anchorAtRestore gives each entry that is exactly at the point of a restore the epoch of the preceding record. That
// record exists in all descendants of the backup, so none of them takes the cursor for a foreign one.
func (l *locator) anchorAtRestore(c cursors.Cursor) cursors.Cursor {
	info := l.info()
	for i := range c.Entries {
		at := &c.Entries[i].Place
		if cr, ok := info.Range(at.Range); ok && at.Offset > cr.Start && areFarApart(cr.EpochAt(at.Offset-1), at.Epoch) {
			at.Epoch = cr.EpochAt(at.Offset - 1)
		}
	}
	return c
}

// isForeignRange reports whether the range of a cursor entry, which the topic does not list, has never been part of the
// topic. That is the case if the entry's keys stayed in one range from before its ID was allocated until afterwards.
func isForeignRange(t *catalog.Topic, e *cursors.Entry) bool {
	return slices.ContainsFunc(t.Ranges, func(cr *catalog.Range) bool { return outlived(cr, e) })
}

// outlived reports whether cr had some of e's keys from before the ID of e's range was allocated until afterwards.
func outlived(cr *catalog.Range, e *cursors.Entry) bool {
	_, overlaps := cr.KeyRange.Intersect(e.KeyRange)
	return overlaps && cr.ID < e.Place.Range && (!cr.Sealed() || slices.Min(cr.Children) > e.Place.Range)
}

// rewindToRestore returns a copy of the entries. Those in ranges that the original cluster created after the backup are moved
// to the point of the restore, in the ranges that have their keys here. The reader has seen everything before that point.
func (l *locator) rewindToRestore(t *catalog.Topic, entries []cursors.Entry) (rewound []cursors.Entry, gap *Gap) {
	rewound = make([]cursors.Entry, 0, len(entries))
	for _, e := range entries {
		if _, known := t.Range(e.Place.Range); !known && !e.Unassigned() {
			if atRestore, ok := l.entriesAtRestore(t, &e); ok {
				rewound, gap = append(rewound, atRestore...), &Gap{Reason: GapLost}
				continue
			}
		}
		rewound = append(rewound, e)
	}
	return rewound, gap
}

// entriesAtRestore returns false unless all keys of e are in ranges that were restored from the history that issued e.
func (l *locator) entriesAtRestore(t *catalog.Topic, e *cursors.Entry) (list []cursors.Entry, ok bool) {
	for _, cr := range t.Ranges {
		if !outlived(cr, e) {
			continue
		}
		segments := cr.All()
		i := slices.IndexFunc(segments, func(g catalog.OpenSegment) bool { return areFarApart(e.Place.Epoch, g.Epoch) })
		if i < 0 || i > 0 && areFarApart(segments[i-1].Epoch, e.Place.Epoch) {
			return nil, false
		}
		keys, _ := cr.KeyRange.Intersect(e.KeyRange)
		at := cursors.Place{Range: cr.ID}
		l.segments.setOffset(cr, &at, segments[i].Base)
		list = append(list, cursors.Entry{KeyRange: keys, Place: at})
	}
	slices.SortFunc(list, func(a, b cursors.Entry) int { return cmp.Compare(a.KeyRange.First, b.KeyRange.First) })
	next := e.KeyRange.First
	for _, part := range list {
		if part.KeyRange.First != next {
			return nil, false
		}
		next = part.KeyRange.Last + 1
	}
	return list, len(list) > 0 && next == e.KeyRange.Last+1
}
