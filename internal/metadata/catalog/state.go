package catalog

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
)

// State is the catalog shard of one vnode. It is not safe for concurrent use.
type State struct {
	vnode Vnode
	depth int
	// losses lists the lost nodes in the order in which the root recorded them. It is empty while the catalog
	// is unsharded.
	losses []Loss
	site   Site

	// The following fields hold cluster-wide metadata, and are set only in the root vnode (catalog shard).
	table      Table
	cluster    ident.Incarnation
	namespaces []Namespace // sorted
	nodes      []*Node     // sorted by store ID
	rebalance  ident.SegmentID
	// pinnedLevel is the feature level below which nodes are rejected; see PinLevel.
	pinnedLevel feature.Level
	timeline    uint64
	bucket      *Bucket // nil if the cluster never had one
	// access holds the access-control entries sorted by name, and accessToken is the token of their last
	// change.
	access      AccessList
	accessToken ident.Incarnation

	// byID, byName and ordered index the live topics; ordered is sorted by name.
	byID    map[ident.TopicID]*Topic
	byName  map[Name]*Topic
	ordered []*Topic
	// rangeTopics maps each range to its topic.
	rangeTopics map[ident.RangeID]ident.TopicID

	// retired maps each replica awaiting deletion to the topic that it belonged to.
	retired map[retiredCopy]ident.TopicID
	// retiredObjects holds the objects awaiting deletion. They stay with the parent when the vnode splits.
	retiredObjects map[ObjectID]RetiredObject

	// tombstones lists the remembered deleted topics, oldest first, and tombstonesByID indexes them. deletions
	// counts all deletions ever.
	tombstones     []Tombstone
	tombstonesByID map[ident.TopicID]Tombstone
	deletions      uint64

	// nextRange and nextSegment are the next IDs to allocate.
	nextRange   ident.RangeID
	nextSegment ident.SegmentID
}

// New returns the state of an empty cluster, with the default namespace and no topics.
func New() *State {
	s := empty()
	s.namespaces = []Namespace{{DefaultTenant, DefaultNamespace}}
	return s
}

func empty() *State {
	return &State{
		byID:           map[ident.TopicID]*Topic{},
		byName:         map[Name]*Topic{},
		rangeTopics:    map[ident.RangeID]ident.TopicID{},
		retired:        map[retiredCopy]ident.TopicID{},
		retiredObjects: map[ObjectID]RetiredObject{},
		tombstonesByID: map[ident.TopicID]Tombstone{},
		nextRange:      1,
		nextSegment:    1,
	}
}

// Apply applies a command. An error is a *status.Error or wraps ErrConflict or ErrMalformed, and leaves the
// state unchanged.
func (s *State) Apply(c Command) (Result, error) {
	if s.site.Mode.ReadOnly() && NeedsWritable(c) {
		return Result{}, ErrReadOnly
	}
	return c.apply(s)
}

// Len returns the number of topics.
func (s *State) Len() int { return len(s.ordered) }

// Lookup returns the live topic with the given name.
func (s *State) Lookup(n Name) (*Topic, bool) {
	t, ok := s.byName[n]
	return t, ok
}

// Topic returns the live topic with the given ID.
func (s *State) Topic(id ident.TopicID) (*Topic, bool) {
	t, ok := s.byID[id]
	return t, ok
}

// TopicOf returns the topic that a range belongs to.
func (s *State) TopicOf(id ident.RangeID) (*Topic, bool) {
	if topic, ok := s.rangeTopics[id]; ok {
		return s.Topic(topic)
	}
	return nil, false
}

// After iterates in name order over the topics whose names sort after n. Pass the zero Name to start at the
// beginning. The state must not change during the iteration.
func (s *State) After(n Name) iter.Seq[*Topic] { return slices.Values(s.after(n)) }

func (s *State) after(n Name) []*Topic {
	i, found := s.search(n)
	if found {
		i++
	}
	return s.ordered[i:]
}

// Deleted returns the tombstone of a deleted topic, if it is still remembered.
func (s *State) Deleted(id ident.TopicID) (Tombstone, bool) {
	t, ok := s.tombstonesByID[id]
	return t, ok
}

// Deletions returns the number of topics ever deleted, for use in CreateTopic.Deletions.
func (s *State) Deletions() uint64 { return s.deletions }

// RetiredOn returns the segments that are marked for deletion on a store, sorted by ID. The store must delete
// them and then report that with ConfirmRetired.
func (s *State) RetiredOn(store ident.StoreID) []Retired {
	var list []Retired
	for r, topic := range s.retired {
		if r.store == store {
			list = append(list, Retired{r.segment, topic, r.store})
		}
	}
	slices.SortFunc(list, compareRetired)
	return list
}

// RetiredOf returns the replicas of a topic's segments that await deletion, sorted by segment.
func (s *State) RetiredOf(topic ident.TopicID) []Retired {
	list, _ := s.SomeRetiredOf(topic, MaxRetired)
	slices.SortFunc(list, compareRetired)
	return list
}

// SomeRetiredOf returns up to limit of those replicas in no particular order, and reports whether they are all.
func (s *State) SomeRetiredOf(topic ident.TopicID, limit int) (list []Retired, all bool) {
	for r, of := range s.retired {
		if of != topic {
			continue
		}
		if len(list) == limit {
			return list, false
		}
		list = append(list, Retired{r.segment, topic, r.store})
	}
	return list, true
}

// IsRetired reports whether a replica still awaits deletion.
func (s *State) IsRetired(r Retired) bool {
	return s.retired[retiredCopy{r.Segment, r.Store}] == r.Topic
}

// Namespaces returns the namespaces in sorted order.
func (s *State) Namespaces() []Namespace { return slices.Clone(s.namespaces) }

// namespace finds the namespace of a topic name.
func (s *State) namespace(n Name) (Namespace, bool) {
	i, ok := slices.BinarySearchFunc(s.namespaces, Namespace{n.Tenant, n.Namespace}, Namespace.compare)
	if !ok {
		return Namespace{}, false
	}
	return s.namespaces[i], true
}

func (n Namespace) compare(m Namespace) int {
	return cmp.Or(strings.Compare(n.Tenant, m.Tenant), strings.Compare(n.Namespace, m.Namespace))
}

// retiredCopy identifies one store's replica of a segment.
type retiredCopy struct {
	segment ident.SegmentID
	store   ident.StoreID
}

func compareRetired(a, b Retired) int {
	return cmp.Or(cmp.Compare(a.Segment, b.Segment), slices.Compare(a.Store[:], b.Store[:]))
}

func (s *State) search(n Name) (int, bool) {
	return slices.BinarySearchFunc(s.ordered, n, func(t *Topic, n Name) int { return t.Name.Compare(n) })
}

// put inserts or replaces t in all three topic indexes.
func (s *State) put(t *Topic) {
	if i, found := s.search(t.Name); found {
		s.ordered[i] = t
	} else {
		s.ordered = slices.Insert(s.ordered, i, t)
	}
	s.byID[t.ID], s.byName[t.Name] = t, t
}

// remove deletes t and its ranges from all indexes.
func (s *State) remove(t *Topic) {
	if i, found := s.search(t.Name); found {
		s.ordered = slices.Delete(s.ordered, i, i+1)
	}
	delete(s.byID, t.ID)
	delete(s.byName, t.Name)
	for _, r := range t.Ranges {
		delete(s.rangeTopics, r.ID)
	}
}

func (s *State) retire(list []Retired) {
	for _, r := range list {
		s.retired[retiredCopy{r.Segment, r.Store}] = r.Topic
	}
}

// retiredInOrder returns all segment replicas that await deletion, sorted by segment and store ID.
func (s *State) retiredInOrder() []Retired {
	list := make([]Retired, 0, len(s.retired))
	for r, topic := range s.retired {
		list = append(list, Retired{r.segment, topic, r.store})
	}
	slices.SortFunc(list, compareRetired)
	return list
}
