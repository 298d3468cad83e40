package cursors

import (
	"cmp"
	"slices"

	"github.com/quirelog/quire/internal/base/keyspace"
)

// Unassigned reports whether the entry's key range belongs to another reader.
func (e *Entry) Unassigned() bool { return e.Place.Range == 0 }

// Share returns c restricted to the given key ranges. All other key ranges become unassigned.
func (c Cursor) Share(keyRanges []keyspace.KeyRange) Cursor {
	s := Cursor{Topic: c.Topic}
	for _, e := range c.Entries {
		entries := []Entry{}
		for _, b := range e.KeyRange.Outside(keyRanges) {
			entries = append(entries, Entry{KeyRange: b})
		}
		for _, b := range e.KeyRange.Within(keyRanges) {
			entries = append(entries, Entry{b, e.Place})
		}
		s.add(entries)
	}
	for _, g := range c.Gaps {
		for _, g.KeyRange = range g.KeyRange.Within(keyRanges) {
			s.Gaps = append(s.Gaps, g)
		}
	}
	s.Gaps = limitGaps(s.Gaps, MaxGaps)
	return s
}

// With merges one reader's progress into the cursor c and returns the result. The key ranges assigned to that
// reader take their log locations and skipped spans from the reader's cursor, which is the argument. All others
// keep those in c.
func (c Cursor) With(share Cursor) Cursor {
	keyRanges := share.KeyRanges()
	s := Cursor{Topic: c.Topic, Gaps: slices.Clone(share.Gaps)}
	var entries []Entry
	for _, e := range c.Entries {
		for _, b := range e.KeyRange.Outside(keyRanges) {
			entries = append(entries, Entry{b, e.Place})
		}
	}
	for _, e := range share.Entries {
		if !e.Unassigned() {
			entries = append(entries, e)
		}
	}
	s.add(entries)
	for _, g := range c.Gaps {
		for _, g.KeyRange = range g.KeyRange.Outside(keyRanges) {
			s.Gaps = append(s.Gaps, g)
		}
	}
	s.Gaps = limitGaps(s.Gaps, MaxGaps)
	return s
}

// KeyRanges returns the key ranges assigned to the cursor's reader, with adjacent ones merged.
func (c Cursor) KeyRanges() (keyRanges []keyspace.KeyRange) {
	for i := range c.Entries {
		e := &c.Entries[i]
		switch n := len(keyRanges); {
		case e.Unassigned():
		case n > 0 && keyRanges[n-1].Last+1 == e.KeyRange.First:
			keyRanges[n-1].Last = e.KeyRange.Last
		default:
			keyRanges = append(keyRanges, e.KeyRange)
		}
	}
	return keyRanges
}

// add sorts entries by key range and appends them to the cursor.
func (c *Cursor) add(entries []Entry) {
	slices.SortFunc(entries, func(a, b Entry) int { return cmp.Compare(a.KeyRange.First, b.KeyRange.First) })
	for _, e := range entries {
		c.push(e)
	}
}

// push appends an entry to the cursor, merging it with the last one if possible.
func (c *Cursor) push(e Entry) { c.Entries = push(c.Entries, e) }

// join merges adjacent entries that are at the same log location. It modifies the slice in place.
func join(entries []Entry) []Entry {
	out := entries[:0]
	for _, e := range entries {
		out = push(out, e)
	}
	return out
}

// push appends a cursor entry to the list, or merges it into the last one if both are at the same offset of the
// same range. Their epochs may differ, because a range can go through several epochs before its first record;
// the lower one is valid for both. The higher count of internal records is kept, because that count is zero in
// cursors that predate internal records.
func push(entries []Entry, e Entry) []Entry {
	if n := len(entries); n > 0 {
		last := &entries[n-1]
		if last.Place.Range == e.Place.Range && last.Place.Offset == e.Place.Offset {
			last.KeyRange.Last = e.KeyRange.Last
			last.Place.Epoch = min(last.Place.Epoch, e.Place.Epoch)
			last.Place.Hidden = max(last.Place.Hidden, e.Place.Hidden)
			return entries
		}
	}
	return append(entries, e)
}
