package catalog

import (
	"fmt"
	"iter"
	"slices"

	"github.com/quirelog/quire/internal/ident"
)

// Catalog is the states of all vnodes as one node has them. Each follows a log of its own, so that one may be
// ahead of another. Whatever the order in which they arrive, a name is of exactly one vnode (I21), and what is
// seen of a topic never goes back:
//
//   - A vnode is seen once its parent has been split here.
//   - A snapshot of a vnode that has been split lacks the topics of its children. They are seen as they
//     were, until the children's own snapshots come.
//
// It belongs to one goroutine or a lock, as a State does.
type Catalog struct {
	states [MaxVnodes]*State
	seen   []*State // by rising number
}

// NewCatalog is the catalog that has one state so far.
func NewCatalog(s *State) *Catalog {
	c := &Catalog{}
	c.states[Root] = New()
	c.Restore(s)
	return c
}

// Draft is a copy that takes a Restore or a SplitVnode, which walk a whole vnode, while others still read c. It
// shares all else with c, and is to take its place.
func (c *Catalog) Draft() *Catalog {
	draft := &Catalog{}
	for v, s := range c.states {
		if s != nil {
			draft.states[v] = new(*s)
		}
	}
	draft.look()
	return draft
}

// Restore replaces the state of a vnode by that of a snapshot.
func (c *Catalog) Restore(s *State) {
	before := c.states[s.vnode]
	c.states[s.vnode] = s
	if before != nil {
		c.fill(before)
	}
	c.look()
}

// Apply carries out a command of a vnode's log, see State.Apply.
func (c *Catalog) Apply(v Vnode, cmd Command) (Result, error) {
	s := c.State(v)
	if s == nil {
		return Result{}, fmt.Errorf("%w: there is no vnode %d", ErrMalformed, v)
	}
	res, err := s.Apply(cmd)
	if res.Child != nil {
		c.fill(res.Child)
		c.look()
	}
	return res, err
}

// fill takes from an earlier state of a vnode what nothing newer is here of.
func (c *Catalog) fill(earlier *State) {
	if c.states[earlier.vnode] == nil {
		c.states[earlier.vnode] = earlier
	}
	for earlier.depth < c.states[earlier.vnode].depth {
		c.fill(earlier.halve())
	}
}

// look finds the vnodes that are seen.
func (c *Catalog) look() {
	c.seen = []*State{c.Root()}
	for v := Root + 1; v < MaxVnodes; v++ {
		if parent := c.states[v.Parent()]; slices.Contains(c.seen, parent) && v < parent.child() {
			c.seen = append(c.seen, c.states[v])
		}
	}
}

// State is that of a vnode, whether it is seen or not; nil if there is none.
func (c *Catalog) State(v Vnode) *State {
	if v >= MaxVnodes {
		return nil
	}
	return c.states[v]
}

// Root has all that is of no topic.
func (c *Catalog) Root() *State { return c.states[Root] }

// Vnodes are the states that are seen, by rising number. The list is not to be changed.
func (c *Catalog) Vnodes() []*State { return c.seen }

// Table lists the vnodes that there are to be.
func (c *Catalog) Table() Table { return c.Root().table }

// Of is the vnode that has a name.
func (c *Catalog) Of(n Name) *State {
	if len(c.seen) == 1 {
		return c.Root()
	}
	s, hash := c.Root(), n.hash()
	for depth := 0; depth < s.depth; depth++ {
		if hash>>depth&1 == 1 {
			s = c.states[s.vnode|1<<depth]
		}
	}
	return s
}

// first asks the vnodes until one has something.
func first[K, V any](c *Catalog, find func(*State, K) (V, bool), key K) (v V, ok bool) {
	for _, s := range c.seen {
		if v, ok = find(s, key); ok {
			break
		}
	}
	return v, ok
}

// Lookup finds the topic that has the name now.
func (c *Catalog) Lookup(n Name) (*Topic, bool) { return c.Of(n).Lookup(n) }

// Topic finds a topic by its incarnation.
func (c *Catalog) Topic(id ident.TopicID) (*Topic, bool) { return first(c, (*State).Topic, id) }

// TopicOf finds the topic that a range is of.
func (c *Catalog) TopicOf(id ident.RangeID) (*Topic, bool) { return first(c, (*State).TopicOf, id) }

// Deleted finds what is remembered of a deleted topic.
func (c *Catalog) Deleted(id ident.TopicID) (Tombstone, bool) { return first(c, (*State).Deleted, id) }

// Len counts the topics.
func (c *Catalog) Len() (n int) {
	for _, s := range c.seen {
		n += s.Len()
	}
	return n
}

// Deletions grows with each topic that is deleted. A split of a vnode may raise it too.
func (c *Catalog) Deletions() (n uint64) {
	for _, s := range c.seen {
		n += s.deletions
	}
	return n
}

// Forgetful says whether there are deleted topics that are not remembered.
func (c *Catalog) Forgetful() bool {
	return slices.ContainsFunc(c.seen, func(s *State) bool { return s.deletions > MaxTombstones })
}

// NextSegment is above the ids of all segments.
func (c *Catalog) NextSegment() (id ident.SegmentID) {
	for _, s := range c.seen {
		id = max(id, s.nextSegment)
	}
	return id
}

// Topics lists all of them, vnode by vnode.
func (c *Catalog) Topics() []*Topic {
	list := make([]*Topic, 0, c.Len())
	for _, s := range c.seen {
		list = append(list, s.ordered...)
	}
	return list
}

// After lists the topics whose names come after n, in name order; the zero Name begins. The catalog must not be
// changed while it is listed.
func (c *Catalog) After(n Name) iter.Seq[*Topic] {
	return func(yield func(*Topic) bool) {
		var rests [][]*Topic // in the order of their first names
		insert := func(rest []*Topic) {
			if len(rest) > 0 {
				at, _ := slices.BinarySearchFunc(rests, rest, func(a, b []*Topic) int { return a[0].Name.Compare(b[0].Name) })
				rests = slices.Insert(rests, at, rest)
			}
		}
		for _, s := range c.seen {
			insert(s.after(n))
		}
		for len(rests) > 0 && yield(rests[0][0]) {
			rest := rests[0][1:]
			rests = slices.Delete(rests, 0, 1)
			insert(rest)
		}
	}
}
