package logreader

import (
	"sort"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// partsLevel is the feature level from which all brokers can read part of a range.
const partsLevel = 2

// graph returns the topic's range lineage, configured for the cluster's feature level.
func (l *Log) graph(s *State) *cursors.Graph {
	g := s.Graph
	g.Whole = l.host.Level() < partsLevel
	return &g
}

// rangePart is a group of cursor entries that are at the same offset of one range and are read together.
type rangePart struct {
	cursors.Part
	cr *catalog.Range
}

// parts groups the readable entries of a normalized cursor by range and offset, so that each group can be read
// together.
func (s *State) parts(g *cursors.Graph, c *cursors.Cursor) []rangePart {
	list := g.Parts(c)
	parts := make([]rangePart, len(list))
	for i, p := range list {
		cr, _ := s.Info.Range(c.Entries[p.Entry].Place.Range)
		parts[i] = rangePart{p, cr}
	}
	return parts
}

// place returns the log location that a group of cursor entries has reached. During a read, only the group's
// first entry is kept up to date.
func (s *readResult) place(p *rangePart) *cursors.Place { return &s.next.Entries[p.Entry].Place }

// syncEntries copies the location of the first cursor entry in a rangePart to the other entries in it.
func (s *readResult) syncEntries(p *rangePart) {
	for _, i := range p.More {
		s.next.Entries[i].Place = *s.place(p)
	}
}

// entryOf finds the cursor entry whose key range covers a record. It returns the entry's index within the
// rangePart, or -1 if there is none.
func (s *readResult) entryOf(p *rangePart, key []byte, offset ident.Offset) int {
	if p.Whole {
		return 0
	}
	return s.entryAt(p, cursors.Position(p.cr.KeyRange, key, offset))
}

// entryAt is like entryOf for a key position. It relies on the entries being sorted.
func (s *readResult) entryAt(p *rangePart, at ident.Position) int {
	n := sort.Search(len(p.More)+1, func(n int) bool { return at <= s.next.Entries[p.entry(n)].KeyRange.Last })
	if n <= len(p.More) && s.next.Entries[p.entry(n)].KeyRange.Contains(at) {
		return n
	}
	return -1
}

// entry converts an index within this group of cursor entries to an index into the whole cursor.
func (p *rangePart) entry(n int) int {
	if n == 0 {
		return p.Entry
	}
	return p.More[n-1]
}
