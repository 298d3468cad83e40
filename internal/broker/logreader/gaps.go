package logreader

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// This file handles records that were trimmed or lost before a reader reached them.
//
// Compaction copies live records to the end of the log before it trims them. A reader sees such a copy only if
// it missed the original (K5). To tell which copies those are, the cursor remembers each gap until no more
// copies from it can follow.

// newCursorGap describes the records of a key range that a reader skips when it jumps from the first location
// to the second. The cursor keeps this description, so that the reader later receives compaction's copies of
// those records.
func newCursorGap(keyRange keyspace.KeyRange, at, on cursors.Place) cursors.Gap {
	return cursors.Gap{KeyRange: keyRange, Epoch: at.Epoch, Offset: at.Offset, To: on.Range, ToEpoch: on.Epoch, ToOffset: on.Offset}
}

// addStartGaps records a gap for each cursor entry that starts at the first retained record of a compacted
// topic, so that the reader sees copies of the trimmed records. An entry that starts later, for example at a
// timestamp, gets no gap.
func (l *locator) addStartGaps(c *cursors.Cursor) {
	info := l.info()
	if !info.Type.Compacts() {
		return
	}
	for _, e := range c.Entries {
		if cr, ok := info.Range(e.Place.Range); ok && cr.Start > 0 && e.Place.Offset <= cr.Start {
			c.CrossGap(newCursorGap(e.KeyRange, cursors.Place{}, e.Place))
		}
	}
}

// addForgottenGaps notes in the cursor which records it skipped because their ranges have been removed from the
// catalog, so that the reader later receives compaction's copies of them.
func (l *Log) addForgottenGaps(before []cursors.Entry, c *cursors.Cursor) {
	if !l.info().Type.Compacts() {
		return
	}
	for _, old := range before {
		for _, e := range c.Entries {
			if both, ok := old.KeyRange.Intersect(e.KeyRange); ok && e.Place.Range != old.Place.Range {
				c.CrossGap(newCursorGap(both, old.Place, e.Place))
			}
		}
	}
}

// skipGaps advances the cursor past any trimmed or lost records at its current offsets, and reports whether it
// moved.
func (l *Log) skipGaps(s *readResult, parts []rangePart) (moved bool) {
	for i := range parts {
		p := &parts[i]
		if s.place(p).Offset < p.cr.First().Offset {
			l.locator.skipTrimmed(s, p)
			moved = true
		}
		if lost := l.segments.lostAt(p.cr, s.place(p).Offset); lost != nil && lost.offset > s.place(p).Offset {
			lost.Known = lost.Known && p.Whole
			s.gap = s.gap.merge(&lost.Gap)
			*s.place(p) = cursors.Place{Range: p.cr.ID, Epoch: lost.epoch, Offset: lost.offset, Hidden: lost.hidden}
			s.syncEntries(p)
			moved = true
		}
	}
	return moved
}

// skipTrimmed moves all cursor entries that are in one range to the first offset that the range retains. In a
// compacted topic it records the gap in the cursor, so that the reader gets copies of the live records. No Gap
// is reported if only internal records were skipped. If the reader covers only some of the range's keys, the
// reported count is an upper bound.
func (l *locator) skipTrimmed(s *readResult, p *rangePart) {
	cr := p.cr
	to := firstPlace(cr)
	gap := Gap{Reason: GapRetention, Records: to.Users() - min(to.Users(), s.place(p).Users()), Known: p.Whole}
	if s.place(p).Offset < cr.Floor.Offset {
		gap.Reason = GapTrim
	}
	compacted := l.info().Type.Compacts()
	if compacted {
		gap.Reason, gap.Known = GapCompaction, false
	}
	for i := range s.next.Entries {
		e := &s.next.Entries[i]
		if e.Place.Range != cr.ID || e.Place.Offset >= to.Offset {
			continue
		}
		// A reader that skips only copies and control records has missed nothing, unless it was looking for those copies.
		if compacted && (e.Place.Users() != to.Users() || len(s.next.Gaps) > 0) {
			from := e.Place
			if from.Offset == 0 {
				from.Epoch = min(from.Epoch, l.firstEpoch(cr))
			}
			s.next.CrossGap(newCursorGap(e.KeyRange, from, to))
		}
		e.Place = to
	}
	if gap.Records > 0 {
		s.gap = s.gap.merge(&gap)
	}
}

// firstEpoch returns the epoch in which a range began, which is above the epochs of its parents. The range's
// own segments cannot be used for this, because they may have been trimmed. It returns 0 if no parent is in the
// catalog.
func (l *locator) firstEpoch(cr *catalog.Range) (first ident.Epoch) {
	for _, id := range cr.Parents {
		if parent, ok := l.info().Range(id); ok {
			first = max(first, parent.Epoch+1)
		}
	}
	return first
}

// merge combines two gaps, either of which may be nil. The result has the reason of the first.
func (g *Gap) merge(other *Gap) *Gap {
	switch {
	case g == nil:
		return other
	case other == nil:
		return g
	}
	sum := Gap{Reason: g.Reason, Records: g.Records + other.Records, Known: g.Known && other.Known}
	if g.sizeUnknown() || other.sizeUnknown() {
		sum.Records = 0
	}
	return &sum
}

// sizeUnknown reports whether the gap has no record count, not even an upper bound.
func (g *Gap) sizeUnknown() bool { return !g.Known && g.Records == 0 }

// applyControlBatch handles a control batch in which compaction declares that it has finished copying some
// records. The cursor no longer needs its gaps for those records, so they are removed.
//
// If the result already has records and its gaps would change, applyControlBatch returns false, and the result
// must end before the batch. This is because a client may resume after any record of a delivery, using the gaps
// of the delivery's start cursor.
func (s *readResult) applyControlBatch(raw []byte, p *rangePart) (bool, error) {
	if len(s.next.Gaps) == 0 {
		return true, nil
	}
	var r batch.Reader
	if err := r.Reset(raw); err != nil {
		return false, err
	}
	gaps := keyindex.Gaps(s.next.Gaps)
	for r.Next() {
		for n := range len(p.More) + 1 {
			gaps = gaps.AfterControl(s.next.Entries[p.entry(n)].KeyRange, r.Record())
		}
	}
	if r.Err() != nil || len(gaps) == len(s.next.Gaps) && len(gaps) > 0 && &gaps[0] == &s.next.Gaps[0] {
		return true, r.Err()
	}
	if s.records > 0 {
		return false, nil
	}
	// The result is still empty, so its start cursor can move up to here.
	s.next.Gaps = gaps
	s.from.Entries, s.from.Gaps = slices.Clone(s.next.Entries), gaps
	return true, nil
}
