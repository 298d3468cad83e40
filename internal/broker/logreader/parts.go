package logreader

import (
	"sort"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// rangePart is the portion of a cursor that one sequential read of a range serves. A cursor has a position for
// each of its key ranges, and those at the same offset of the same range are read together.
type rangePart struct {
	cursors.Part
	cr *catalog.Range
}

// parts splits a normalized cursor into the sequential reads that it needs: one for each distinct range and
// offset at which some of its keys can be read now.
func (s *State) parts(g *cursors.Graph, c *cursors.Cursor) []rangePart {
	list := g.Parts(c)
	parts := make([]rangePart, len(list))
	for i, p := range list {
		cr, _ := s.Info.Range(c.Entries[p.Entry].Place.Range)
		parts[i] = rangePart{p, cr}
	}
	return parts
}

// place returns the log location that the read of one range has reached. Several key ranges of the cursor may
// share that read. Only the first one's location is updated as it proceeds; syncEntries copies it to the
// others.
func (s *readResult) place(p *rangePart) *cursors.Place { return &s.next.Entries[p.Entry].Place }

// syncEntries updates the cursor after a read of one range has advanced. It copies the new location to all key
// ranges of the cursor that share that read.
func (s *readResult) syncEntries(p *rangePart) {
	for _, i := range p.More {
		s.next.Entries[i].Place = *s.place(p)
	}
}

// entryOf finds which of the key ranges that are being read together contains a record. It returns the index
// among those key ranges, or -1 if the reader does not want the record.
func (s *readResult) entryOf(p *rangePart, key []byte, offset ident.Offset) int {
	if p.Whole {
		return 0
	}
	return s.entryAt(p, cursors.Position(p.cr.KeyRange, key, offset))
}

// entryAt is like entryOf, but takes the key's hash position. It relies on the cursor's key ranges being
// sorted.
func (s *readResult) entryAt(p *rangePart, at ident.Position) int {
	n := sort.Search(len(p.More)+1, func(n int) bool { return at <= s.next.Entries[p.entry(n)].KeyRange.Last })
	if n <= len(p.More) && s.next.Entries[p.entry(n)].KeyRange.Contains(at) {
		return n
	}
	return -1
}

// entry returns the index in Cursor.Entries of the nth key range that this read of a range serves.
func (p *rangePart) entry(n int) int {
	if n == 0 {
		return p.Entry
	}
	return p.More[n-1]
}
