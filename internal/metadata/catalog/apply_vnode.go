package catalog

import (
	"fmt"
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
)

func (c AddVnodes) apply(s *State) (Result, error) {
	if s.vnode != Root {
		return Result{}, fmt.Errorf("%w: cannot add vnodes through vnode %d: only the root vnode holds the vnode table", ErrMalformed, s.vnode)
	}
	next, err := s.table.with(c.Vnodes)
	switch {
	case err != nil:
		return Result{}, fmt.Errorf("%w: %w", ErrConflict, err)
	case len(next) == len(s.table):
		return Result{Repeated: true}, nil
	}
	if !s.sharded() {
		for _, n := range s.nodes {
			if n.Lost {
				s.losses = append(s.losses, Loss{Store: n.Store, Process: n.Process})
			}
		}
	}
	s.table = next
	return Result{}, nil
}

func (c SplitVnode) apply(s *State) (Result, error) {
	switch {
	case c.Child == Root || c.Child >= MaxVnodes || c.Child.Parent() != s.vnode:
		return Result{}, fmt.Errorf("%w: splitting vnode %d cannot produce vnode %d", ErrMalformed, s.vnode, c.Child)
	case c.Child < s.child():
		return Result{Repeated: true}, nil
	case c.Child > s.child() || s.vnode == Root && !s.table.Has(c.Child):
		return Result{}, fmt.Errorf("%w: cannot create vnode %d: it is not what the next split of its parent vnode produces", ErrConflict, c.Child)
	}
	return Result{Child: s.splitOffChild()}, nil
}

// splitOffChild splits this catalog shard: it moves half of the topic name space into a new State and returns
// that. Both shards keep all tombstones of deleted topics, so that a command prepared before the split gets the
// same result after it. Pending segment deletions of deleted topics stay with the parent. It does not write to
// any existing map or slice of the parent, because Catalog.Draft shares those with concurrent readers.
func (s *State) splitOffChild() *State {
	child := empty()
	child.vnode = s.child()
	child.site.Mode = s.site.Mode
	s.depth++
	child.depth, child.namespaces, child.losses = s.depth, s.namespaces, slices.Clip(s.losses)
	child.tombstones, child.tombstonesByID, child.deletions = slices.Clip(s.tombstones), maps.Clone(s.tombstonesByID), s.deletions
	child.nextRange, child.nextSegment = ownID(child, s.nextRange), ownID(child, s.nextSegment)
	s.nextRange, s.nextSegment = ownID(s, s.nextRange), ownID(s, s.nextSegment)
	child.rebuildIndexes(s.ordered, s.Ranges()/2)
	s.rebuildIndexes(s.ordered, s.Ranges()/2)
	retired := s.retired
	s.retired = map[retiredCopy]ident.TopicID{}
	for r, topic := range retired {
		if child.byID[topic] != nil {
			child.retired[r] = topic
		} else {
			s.retired[r] = topic
		}
	}
	return child
}

// rebuildIndexes replaces the shard's topic indexes with new ones, built from the given topics. It skips topics
// that belong to another shard. The ranges argument is a capacity hint.
func (s *State) rebuildIndexes(topics []*Topic, ranges int) {
	n := len(topics) / 2
	s.ordered, s.byID, s.byName = make([]*Topic, 0, n), make(map[ident.TopicID]*Topic, n), make(map[Name]*Topic, n)
	s.rangeTopics = make(map[ident.RangeID]ident.TopicID, ranges)
	for _, t := range topics {
		if !s.owns(t.Name.hash()) {
			continue
		}
		s.ordered = append(s.ordered, t)
		s.byID[t.ID], s.byName[t.Name] = t, t
		for _, r := range t.Ranges {
			s.rangeTopics[r.ID] = t.ID
		}
	}
}

// ownID returns the smallest range or segment ID, at or above the given one, that this vnode may allocate.
// Vnodes allocate from disjoint sets of IDs.
func ownID[ID ident.RangeID | ident.SegmentID](s *State, from ID) ID {
	return from + (ID(s.vnode)-from)%ID(s.Parts())
}
