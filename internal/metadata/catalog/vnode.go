package catalog

import (
	"fmt"
	"math/bits"
	"slices"

	"github.com/zeebo/xxh3"
)

// Vnode identifies a shard of the catalog. Vnode v at depth d owns the topics whose name hash modulo 2^d equals
// v. It allocates only range and segment IDs that satisfy the same condition, so no two vnodes allocate the
// same ID. A split increases the depth by one and moves half of the name space to vnode v + 2^d.
type Vnode uint32

// Root is the initial vnode. Besides its topics, it holds the nodes, the access entries and the vnode table.
const Root Vnode = 0

const (
	maxDepth = 6
	// MaxVnodes is the maximum number of vnodes.
	MaxVnodes = 1 << maxDepth
)

// firstDepth returns the number of low bits of a name hash that select the vnode when it is first created. Each
// later split of the vnode adds one bit.
func (v Vnode) firstDepth() int { return bits.Len32(uint32(v)) }

// Parent returns the vnode that v is split from. The root is its own parent.
func (v Vnode) Parent() Vnode {
	if v == Root {
		return Root
	}
	return v &^ (1 << (v.firstDepth() - 1))
}

// hash returns the hash that assigns a name to a vnode. It is part of the persistent format and must not
// change.
func (n Name) hash() uint64 {
	var room [128]byte
	b := append(append(room[:0], n.Tenant...), '/')
	b = append(append(b, n.Namespace...), '/')
	return xxh3.Hash(append(b, n.Topic...))
}

// Table lists the non-root vnodes in ascending order, including those not yet split from their parents. It is
// never modified in place.
type Table []Vnode

// Has reports whether v is the root or is in the table.
func (t Table) Has(v Vnode) bool { return v == Root || slices.Contains(t, v) }

// Len returns the number of vnodes, including the root.
func (t Table) Len() int { return len(t) + 1 }

// Child returns the vnode that the next split of v would create, or false if v cannot be split any further.
func (t Table) Child(v Vnode) (Vnode, bool) {
	for depth := v.firstDepth(); depth < maxDepth; depth++ {
		if child := v | 1<<depth; !t.Has(child) {
			return child, true
		}
	}
	return 0, false
}

// Lacking returns the vnodes (catalog shards) that must be added to reach a total of n. Each new vnode results
// from a split, and the vnodes with the largest share of the name hash space are split first.
func (t Table) Lacking(n int) (list []Vnode) {
	for v := Root; v < MaxVnodes && t.Len()+len(list) < n; v++ {
		if !t.Has(v) {
			list = append(list, v)
		}
	}
	return list
}

// with returns a copy of the vnode list with the given vnodes added. Each must either be in the list already or
// be the vnode that its parent's next split creates.
func (t Table) with(vnodes []Vnode) (Table, error) {
	next := slices.Clone(t)
	for _, v := range vnodes {
		if next.Has(v) {
			continue
		}
		if child, ok := next.Child(v.Parent()); !next.Has(v.Parent()) || !ok || child != v {
			return nil, fmt.Errorf("vnode table %v has no vnode that can be split to create vnode %d", next, v)
		}
		next = append(next, v)
	}
	slices.Sort(next)
	return next, nil
}

// Vnode returns the vnode that this state belongs to.
func (s *State) Vnode() Vnode { return s.vnode }

// Parts returns n such that the vnode owns 1/n of the name space.
func (s *State) Parts() int { return 1 << s.depth }

// Ranges returns the number of ranges in the vnode, including sealed ones.
func (s *State) Ranges() int { return len(s.rangeTopics) }

// child returns the vnode that the next split of this one creates.
func (s *State) child() Vnode { return s.vnode | 1<<s.depth }

// owns reports whether a name hash or an ID belongs to this vnode.
func (s *State) owns(n uint64) bool { return n%uint64(s.Parts()) == uint64(s.vnode) }

// sharded reports whether other vnodes exist or are scheduled.
func (s *State) sharded() bool { return s.depth > 0 || len(s.table) > 0 }

// checkVnode verifies that the vnode's depth and table are valid, and that it holds and allocates only names
// and IDs that it owns.
func (s *State) checkVnode() error {
	registered := func(l Loss) bool { // an unsharded catalog lists only the losses of forgotten nodes
		_, known := s.searchNode(l.Store)
		return known
	}
	switch table, err := Table(nil).with(s.table); {
	case s.depth > maxDepth || s.depth < s.vnode.firstDepth():
		return fmt.Errorf("vnode %d has invalid depth %d", s.vnode, s.depth)
	case err != nil || !slices.Equal(table, s.table):
		return fmt.Errorf("invalid vnode table %v", s.table)
	case !s.owns(uint64(s.nextRange)) || !s.owns(uint64(s.nextSegment)):
		return fmt.Errorf("catalog shard (vnode) %d at depth %d would allocate range ID %v or segment ID %v, which belongs to another vnode", s.vnode, s.depth, s.nextRange, s.nextSegment)
	case s.vnode != Root && len(s.table)+len(s.nodes)+s.access.len > 0:
		return fmt.Errorf("vnode %d has a vnode table, nodes or ACL entries, which only the root may have", s.vnode)
	case len(s.losses) > MaxLosses || !s.sharded() && slices.ContainsFunc(s.losses, registered):
		return fmt.Errorf("the list of %d lost nodes is too long, or includes a node that is still registered", len(s.losses))
	}
	for _, t := range s.ordered {
		if !s.owns(t.Name.hash()) {
			return fmt.Errorf("topic %s does not belong to vnode %d", t.Name, s.vnode)
		}
	}
	return nil
}
