package keyindex

import (
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
)

// Child returns the index of a child range that covers part of this range's keys. It is cheap: the two share
// their table copy-on-write, and Sweep later removes the keys outside the child's range. The parent must have
// no uncommitted batches.
func (x *Index) Child(id ident.RangeID, keyRange keyspace.KeyRange) (*Index, error) {
	if both, some := x.keyRange.Intersect(keyRange); !some || both != keyRange || len(x.tail.batches) > 0 {
		return nil, fmt.Errorf("cannot narrow the index of %s to %s: not a subrange, or the index has uncommitted batches", x.keyRange, keyRange)
	}
	c := &Index{
		id: id, keyRange: keyRange, semantics: x.semantics, table: x.table.Clone(), extents: x.sealed(), dropped: x.dropped,
		clock: x.clock, lastExpiry: x.lastExpiry, tail: newTail(), unswept: true,
	}
	part := (float64(keyRange.Last-keyRange.First) + 1) / (float64(x.keyRange.Last-x.keyRange.First) + 1)
	c.foreignBytes = x.table.Memory() - int64(part*float64(x.Memory()))
	c.purge.inherit(&x.purge)
	c.clearEmptied()
	return c, nil
}

// sealed returns a copy of the segment list for a child range, leaving out the last segment if it is empty.
func (x *Index) sealed() []Extent {
	n := len(x.extents)
	if n > 0 && x.extents[n-1].Base == x.extents[n-1].End {
		n--
	}
	return slices.Clone(x.extents[:n])
}

// clearEmptied clears the flags that mark segments as fully compacted, because a child range may trim a segment
// only after recording that in its own log.
func (x *Index) clearEmptied() {
	for i := range x.extents {
		x.extents[i].Emptied = false
	}
}

// Sweep removes the entries whose keys are outside the key range or whose records were trimmed. It processes no
// more than the given number of leaves, of up to 64 keys each, and reports whether work remains.
func (x *Index) Sweep(steps int) bool {
	for ; x.unswept && steps > 0; steps-- {
		x.sweep, x.unswept = x.table.Sweep(x.sweep, func(key []byte, e *Entry) bool {
			if !x.trimmed(e) && x.keyRange.Contains(keyspace.PositionOf(key)) {
				return true
			}
			x.account(e, -1)
			x.foreignBytes = max(x.foreignBytes-int64(keyMemory+len(key)), 0)
			return false
		})
		if !x.unswept {
			x.foreignBytes = 0
			x.dropGoneExtents()
		}
	}
	return x.unswept
}

// NeedsSweep reports whether Sweep has work to do.
func (x *Index) NeedsSweep() bool { return x.unswept }

// Merge returns the index of the range that results from merging two adjacent ranges. It first sweeps both
// inputs, which are otherwise unchanged, and then takes time proportional to the smaller one. Neither may have
// uncommitted batches.
func Merge(lower, upper *Index, id ident.RangeID) (*Index, error) {
	if lower.keyRange.Last+1 != upper.keyRange.First || upper.keyRange.First == 0 || len(lower.tail.batches)+len(upper.tail.batches) > 0 {
		return nil, fmt.Errorf("cannot merge the indexes of %s and %s: not adjacent, or one has uncommitted batches", lower.keyRange, upper.keyRange)
	}
	for lower.Sweep(1<<20) || upper.Sweep(1<<20) {
	}
	most, other := lower, upper
	if upper.table.Len() > lower.table.Len() {
		most, other = upper, lower
	}
	m := &Index{
		id: id, keyRange: keyspace.KeyRange{First: lower.keyRange.First, Last: upper.keyRange.Last}, semantics: lower.semantics,
		table: most.table.Clone(), extents: most.sealed(), dropped: most.dropped, clock: max(lower.clock, upper.clock), tail: newTail(),
		lastExpiry: most.lastExpiry,
	}
	numbers := m.mergeExtents(other.sealed())
	for key, e := range other.table.From(nil) {
		moved := *e
		moved.extent = m.dropped + numbers[e.extent-other.dropped]
		m.put(m.table.Set(key, keyspace.PositionOf(key)), moved)
	}
	m.purge.inherit(&lower.purge)
	m.purge.inherit(&upper.purge)
	m.clearEmptied()
	return m, nil
}

// mergeExtents adds the segments of another index to this index's segment list, and returns their positions in
// that list. Segments that both inherited from a common ancestor are not duplicated.
func (x *Index) mergeExtents(extents []Extent) (numbers []uint32) {
	for _, e := range extents {
		n := slices.IndexFunc(x.extents, func(f Extent) bool { return f.compare(&e) == 0 })
		if n < 0 {
			n = len(x.extents)
			e.Live, e.Keys, e.Expiring = 0, 0, Expiring{}
			x.extents = append(x.extents, e)
		}
		x.extents[n].noteObsolete(e.Obsolete)
		numbers = append(numbers, uint32(n))
	}
	return numbers
}
