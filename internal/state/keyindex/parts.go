package keyindex

import (
	"bytes"
	"slices"
)

// keySpan is a half-open interval of keys. An empty upper bound means that there is none.
type keySpan struct{ from, to []byte }

func (s *keySpan) has(key []byte) bool {
	return bytes.Compare(key, s.from) >= 0 && (len(s.to) == 0 || bytes.Compare(key, s.to) < 0)
}

// Parts splits x into partial indexes that can replay the same log in parallel, one goroutine each. Every batch
// must be passed to all of them, and each indexes only the keys between two consecutive bounds. Join combines
// the results. The bounds must be sorted and nonempty. x must be empty, and becomes the first partial index.
func (x *Index) Parts(bounds [][]byte) []*Index {
	parts := []*Index{x}
	for _, from := range bounds {
		p := New(x.id, x.keyRange, x.semantics)
		// Give all partial indexes the same copy-on-write token, so that the table that later combines them can
		// modify all tree nodes without copying them.
		p.table.setOwner(x.table.owner)
		p.part.from, parts[len(parts)-1].part.to = from, from
		parts = append(parts, p)
	}
	return parts
}

// Join combines the indexes returned by Parts into the first one, after all have replayed the same log. It
// copies no entries.
func Join(parts []*Index) {
	x := parts[0]
	for _, p := range parts[1:] {
		x.table.concat(p.table, string(p.part.from))
		x.lastExpiry = max(x.lastExpiry, p.lastExpiry)
		x.purge.inherit(&p.purge)
		for i := range p.extents {
			x.extents[i].Live += p.extents[i].Live
			x.extents[i].Keys += p.extents[i].Keys
			x.extents[i].Expiring.merge(p.extents[i].Expiring)
			x.extents[i].noteObsolete(p.extents[i].Obsolete)
		}
	}
	x.part = keySpan{}
}

// setOwner changes the copy-on-write token of an empty table.
func (t *Table) setOwner(o *owner) {
	t.owner, t.nodes[0].owner, t.nodes[0].leaves[0].owner = o, o, o
}

// concat appends the nodes of another table with the same copy-on-write owner. The given key must separate the
// tables: all keys of t sort before it, and none of the other table's keys do.
func (t *Table) concat(behind *Table, from string) {
	lows := slices.Clone(behind.bounds.lows)
	lows[0] = from
	t.bounds = newSeparators(append(slices.Clone(t.bounds.lows), lows...))
	t.nodes = append(t.nodes, behind.nodes...)
	t.len, t.bytes = t.len+behind.len, t.bytes+behind.bytes
}
