package catalog

import (
	"fmt"
	"iter"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
)

// Catalog is one node's view of the states of all vnodes. Each vnode follows its own Raft log, so one may be
// ahead of another. Two rules ensure that, in any order of arrival, each name belongs to exactly one vnode and
// the view of a topic never moves backwards (I21):
//
//   - A vnode becomes visible only once its parent's split is applied locally.
//   - A snapshot taken after a split lacks the children's topics. They keep their
//     last known state until the children's own snapshots arrive.
//
// Like State, a Catalog is not safe for concurrent use.
type Catalog struct {
	states  [MaxVnodes]*State
	visible []*State // in ascending vnode order
}

// NewCatalog returns a catalog initialized from the state of one vnode.
func NewCatalog(s *State) *Catalog {
	c := &Catalog{}
	c.states[Root] = New()
	c.Restore(s)
	return c
}

// Draft returns a shallow copy of the catalog, so that a slow change (restoring a snapshot or splitting a
// vnode) can be applied to the copy while readers still use the original. The copy shares all unchanged data
// with the original and must replace it afterwards.
func (c *Catalog) Draft() *Catalog {
	draft := &Catalog{}
	for v, s := range c.states {
		if s != nil {
			draft.states[v] = new(*s)
		}
	}
	draft.refreshVisible()
	return draft
}

// Restore replaces a vnode's state with one loaded from a snapshot.
func (c *Catalog) Restore(s *State) {
	before := c.states[s.vnode]
	c.states[s.vnode] = s
	if before != nil {
		c.fill(before)
	}
	c.refreshVisible()
}

// Apply applies a command from the log of vnode v; see State.Apply.
func (c *Catalog) Apply(v Vnode, cmd Command) (Result, error) {
	s := c.State(v)
	if s == nil {
		return Result{}, fmt.Errorf("%w: vnode %d does not exist", ErrMalformed, v)
	}
	res, err := s.Apply(cmd)
	if res.Child != nil {
		c.fill(res.Child)
		c.refreshVisible()
	}
	return res, err
}

// fill installs the given state for its vnode (catalog shard) if that vnode has none yet. If the vnode already
// has a state that has been split further, fill splits the given state in the same way to initialize any
// missing child vnodes, so that their topics stay readable until their own snapshots arrive.
func (c *Catalog) fill(earlier *State) {
	if c.states[earlier.vnode] == nil {
		c.states[earlier.vnode] = earlier
	}
	for earlier.depth < c.states[earlier.vnode].depth {
		c.fill(earlier.splitOffChild())
	}
}

// refreshVisible recomputes which vnodes lookups may use. A vnode is visible once the split that created it has
// been applied locally.
func (c *Catalog) refreshVisible() {
	c.visible = []*State{c.Root()}
	for v := Root + 1; v < MaxVnodes; v++ {
		if parent := c.states[v.Parent()]; slices.Contains(c.visible, parent) && v < parent.child() {
			c.visible = append(c.visible, c.states[v])
		}
	}
}

// State returns the state of a vnode, or nil if there is none. It does so even if the split that creates the
// vnode has not been applied locally yet.
func (c *Catalog) State(v Vnode) *State {
	if v >= MaxVnodes {
		return nil
	}
	return c.states[v]
}

// Root returns the state of the root vnode, which also holds the cluster-wide metadata.
func (c *Catalog) Root() *State { return c.states[Root] }

// Vnodes returns the states of the catalog shards in ascending order, omitting any whose creating split has not
// been applied locally. The caller must not modify the slice.
func (c *Catalog) Vnodes() []*State { return c.visible }

// Table returns the list of non-root vnodes (catalog shards), including those that are scheduled but not yet
// created.
func (c *Catalog) Table() Table { return c.Root().table }

// Of returns the state of the vnode that owns the name.
func (c *Catalog) Of(n Name) *State {
	if len(c.visible) == 1 {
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

// first runs a lookup function on each catalog shard in turn and returns the first match.
func first[K, V any](c *Catalog, find func(*State, K) (V, bool), key K) (v V, ok bool) {
	for _, s := range c.visible {
		if v, ok = find(s, key); ok {
			break
		}
	}
	return v, ok
}

// Lookup returns the live topic with the given name.
func (c *Catalog) Lookup(n Name) (*Topic, bool) { return c.Of(n).Lookup(n) }

// Topic returns the live topic with the given ID.
func (c *Catalog) Topic(id ident.TopicID) (*Topic, bool) { return first(c, (*State).Topic, id) }

// TopicOf returns the topic that a range belongs to.
func (c *Catalog) TopicOf(id ident.RangeID) (*Topic, bool) { return first(c, (*State).TopicOf, id) }

// Deleted returns the tombstone of a deleted topic, if it is still remembered.
func (c *Catalog) Deleted(id ident.TopicID) (Tombstone, bool) { return first(c, (*State).Deleted, id) }

// DeletedNamed returns the IDs of the remembered deleted topics that had the given name, oldest first. It visits all
// tombstones of the name's vnode.
func (c *Catalog) DeletedNamed(n Name) (ids []ident.TopicID) {
	for _, t := range c.Of(n).tombstones {
		if t.Name == n {
			ids = append(ids, t.ID)
		}
	}
	return ids
}

// Len returns the number of topics.
func (c *Catalog) Len() (n int) {
	for _, s := range c.visible {
		n += s.Len()
	}
	return n
}

// Deletions returns a counter that increases with each topic deletion. A vnode split may increase it too.
func (c *Catalog) Deletions() (n uint64) {
	for _, s := range c.visible {
		n += s.deletions
	}
	return n
}

// HasDroppedTombstones reports whether some deleted topics are no longer remembered.
func (c *Catalog) HasDroppedTombstones() bool {
	return slices.ContainsFunc(c.visible, func(s *State) bool { return s.deletions > uint64(len(s.tombstones)) })
}

// NextSegment returns an ID greater than all allocated segment IDs.
func (c *Catalog) NextSegment() (id ident.SegmentID) {
	for _, s := range c.visible {
		id = max(id, s.nextSegment)
	}
	return id
}

// Topics returns all topics, grouped by vnode.
func (c *Catalog) Topics() []*Topic {
	list := make([]*Topic, 0, c.Len())
	for _, s := range c.visible {
		list = append(list, s.ordered...)
	}
	return list
}

// After iterates in name order over the topics whose names sort after n. Pass the zero Name to start at the
// beginning. The catalog must not change during the iteration.
func (c *Catalog) After(n Name) iter.Seq[*Topic] {
	return func(yield func(*Topic) bool) {
		var rests [][]*Topic // each vnode's remaining topics; the lists are ordered by the name of their first topic
		insert := func(rest []*Topic) {
			if len(rest) > 0 {
				at, _ := slices.BinarySearchFunc(rests, rest, func(a, b []*Topic) int { return a[0].Name.Compare(b[0].Name) })
				rests = slices.Insert(rests, at, rest)
			}
		}
		for _, s := range c.visible {
			insert(s.after(n))
		}
		for len(rests) > 0 && yield(rests[0][0]) {
			rest := rests[0][1:]
			rests = slices.Delete(rests, 0, 1)
			insert(rest)
		}
	}
}
