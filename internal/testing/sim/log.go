package sim

import (
	"errors"
	"iter"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/testing/sim/world"
)

// segments implements leader.Segments by reading from the simulated disks that a node can reach.
type segments struct{ n *node }

var errUnreadable = errors.New("no replica is readable")

// End implements leader.Segments.
func (l segments) End(in *catalog.Range, g *catalog.OpenSegment) ident.Offset {
	if in.Open != nil && in.Open.ID == g.ID {
		end, _ := l.n.readableEnd(in)
		return max(end, g.Base)
	}
	for i := range in.Segments {
		if in.Segments[i].ID == g.ID {
			return in.Segments[i].End
		}
	}
	return g.Base
}

// Read implements leader.Segments.
func (l segments) Read(_ *catalog.Range, g *catalog.OpenSegment, from, to ident.Offset) iter.Seq2[[][]byte, error] {
	return func(yield func([][]byte, error) bool) {
		if from >= to {
			return
		}
		list, ok := l.n.readable(g, to)
		if !ok {
			yield(nil, errUnreadable)
			return
		}
		for _, b := range list {
			if b.End > from && b.Base < to && !yield([][]byte{b.Bytes}, nil) {
				return
			}
		}
	}
}

// readable returns the batches of segment g that start before the given offset, from the local disk or a
// reachable replica. It returns false if no undamaged replica reaches that offset.
func (n *node) readable(g *catalog.OpenSegment, end ident.Offset) ([]world.Batch, bool) {
	has := func(o *node) ([]world.Batch, bool) {
		c := o.Disk.Copy(g.ID)
		if c == nil || c.Damaged || c.Tail.End < end {
			return nil, false
		}
		i, _ := slices.BinarySearchFunc(c.Batches, end, func(b world.Batch, end ident.Offset) int { return int(b.Base) - int(end) })
		return c.Batches[:i], true
	}
	if list, ok := has(n); ok {
		return list, true
	}
	for _, id := range g.Replicas {
		if id.IsZero() {
			continue
		}
		o := n.s.nodeOf(id)
		if o.Lost || !o.Up || o.Paused || !n.Reaches(o.Machine) {
			continue
		}
		if list, ok := has(o); ok {
			return list, true
		}
	}
	return nil, false
}
