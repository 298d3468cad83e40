package catalog

import (
	"fmt"
	"math/bits"
	"slices"

	"github.com/zeebo/xxh3"
)

// Vnode is the number of a shard of the catalog. A vnode of depth d has the topics whose hash, modulo 2^d,
// is its number. It gives out the ids of ranges and segments of which the same holds, so that no two
// vnodes give out the same. A split raises the depth by one, and vnode number + 2^d takes the other half.
type Vnode uint32

// Root is the vnode that is there first. It also has the nodes, the access entries and the vnode table.
const Root Vnode = 0

const (
	maxDepth = 6
	// MaxVnodes bounds the vnodes.
	MaxVnodes = 1 << maxDepth
	// VnodeLevel is the level that all nodes have before there is a second vnode.
	VnodeLevel = 3
)

// firstDepth is the depth with which the vnode begins.
func (v Vnode) firstDepth() int { return bits.Len32(uint32(v)) }

// Parent is the vnode from which v is split. That of the root is the root.
func (v Vnode) Parent() Vnode {
	if v == Root {
		return Root
	}
	return v &^ (1 << (v.firstDepth() - 1))
}

// hash decides which vnode has a name. It is part of the format.
func (n Name) hash() uint64 {
	var room [128]byte
	b := append(append(room[:0], n.Tenant...), '/')
	b = append(append(b, n.Namespace...), '/')
	return xxh3.Hash(append(b, n.Topic...))
}

// Table lists the vnodes beside the root in rising order: those that there are, and those that are yet to be
// split from their parents. It is never changed in place.
type Table []Vnode

// Has says whether there is to be such a vnode.
func (t Table) Has(v Vnode) bool { return v == Root || slices.Contains(t, v) }

// Len counts the vnodes, the root among them.
func (t Table) Len() int { return len(t) + 1 }

// Child is the vnode that a further split of v makes. It says false if v is as small as a vnode can be.
func (t Table) Child(v Vnode) (Vnode, bool) {
	for depth := v.firstDepth(); depth < maxDepth; depth++ {
		if child := v | 1<<depth; !t.Has(child) {
			return child, true
		}
	}
	return 0, false
}

// Lacking lists the vnodes with which there would be n. The largest ones are split first.
func (t Table) Lacking(n int) (list []Vnode) {
	for v := Root; v < MaxVnodes && t.Len()+len(list) < n; v++ {
		if !t.Has(v) {
			list = append(list, v)
		}
	}
	return list
}

// with is the table with further vnodes, each of which is there or comes of the next split of its parent.
func (t Table) with(vnodes []Vnode) (Table, error) {
	next := slices.Clone(t)
	for _, v := range vnodes {
		if next.Has(v) {
			continue
		}
		if child, ok := next.Child(v.Parent()); !next.Has(v.Parent()) || !ok || child != v {
			return nil, fmt.Errorf("no split of the vnodes %v makes vnode %d", next, v)
		}
		next = append(next, v)
	}
	slices.Sort(next)
	return next, nil
}

// Vnode says whose state this is.
func (s *State) Vnode() Vnode { return s.vnode }

// Parts says how much of all names the vnode has: one of so many equal parts.
func (s *State) Parts() int { return 1 << s.depth }

// Ranges counts those of its topics, ended ones included.
func (s *State) Ranges() int { return len(s.homes) }

// child is the vnode that the next split of this one makes.
func (s *State) child() Vnode { return s.vnode | 1<<s.depth }

// owns says whether the hash of a name, or an id, is this vnode's.
func (s *State) owns(n uint64) bool { return n%uint64(s.Parts()) == uint64(s.vnode) }

// sharded says whether there are other vnodes, or are to be.
func (s *State) sharded() bool { return s.depth > 0 || len(s.table) > 0 }

// checkVnode: the vnode can be there, gives out its own ids, and has only what is its own.
func (s *State) checkVnode() error {
	switch table, err := Table(nil).with(s.table); {
	case s.depth > maxDepth || s.depth < s.vnode.firstDepth():
		return fmt.Errorf("vnode %d of depth %d", s.vnode, s.depth)
	case err != nil || !slices.Equal(table, s.table):
		return fmt.Errorf("the vnode table %v", s.table)
	case !s.owns(uint64(s.nextRange)) || !s.owns(uint64(s.nextSegment)):
		return fmt.Errorf("vnode %d of depth %d would give out %v and %v", s.vnode, s.depth, s.nextRange, s.nextSegment)
	case s.vnode != Root && len(s.table)+len(s.nodes)+len(s.access) > 0:
		return fmt.Errorf("vnode %d has what only the root has", s.vnode)
	case len(s.losses) > MaxNodes || len(s.losses) > 0 && !s.sharded():
		return fmt.Errorf("%d losses of nodes", len(s.losses))
	}
	for _, t := range s.ordered {
		if !s.owns(t.Name.hash()) {
			return fmt.Errorf("topic %s is not of vnode %d", t.Name, s.vnode)
		}
	}
	return nil
}
