package catalog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

func (c CreateTopic) apply(s *State) (Result, error) {
	if err := c.check(); err != nil {
		return Result{}, err
	}
	if !s.owns(c.Name.hash()) {
		return Result{}, fmt.Errorf("%w: topic name %s does not belong to vnode %d", ErrConflict, c.Name, s.vnode)
	}
	if t, ok := s.byID[c.ID]; ok {
		if t.Name != c.Name {
			return Result{}, fmt.Errorf("%w: topic %v is named %s, not %s", ErrConflict, c.ID, t.Name, c.Name)
		}
		res := Result{Repeated: true, Topic: t}
		if open := t.Ranges[0].Open; open != nil {
			res.Opened = *open
		}
		return res, nil
	}
	if d, ok := s.tombstonesByID[c.ID]; ok {
		return Result{}, fmt.Errorf("%w: topic %s %v was already created and deleted", ErrConflict, d.Name, c.ID)
	}
	if forgotten := s.deletions - uint64(len(s.tombstones)); c.Deletions < forgotten || c.Deletions > s.deletions {
		return Result{}, fmt.Errorf("%w: cannot create topic %s: cannot rule out that this is a late retry for a topic that has since been deleted: the request saw %d topic deletions, but must have seen between %d and %d",
			ErrConflict, c.Name, c.Deletions, forgotten, s.deletions)
	}
	if _, ok := s.byName[c.Name]; ok {
		return Result{}, status.New(status.TopicExists, "topic %s already exists", c.Name.Short())
	}
	scope, ok := s.namespace(c.Name)
	switch {
	case ok:
	case c.AnyNamespace:
		scope = Namespace{strings.Clone(c.Name.Tenant), strings.Clone(c.Name.Namespace)}
	default:
		return Result{}, status.New(status.NotSupported,
			"namespace %s/%s does not exist, and this version cannot create it", c.Name.Tenant, c.Name.Namespace)
	}
	if s.Len() >= MaxVnodeTopics {
		return Result{}, status.New(status.LimitReached, "the vnode has reached the limit of %d topics", s.Len())
	}

	ranges, err := c.firstRanges()
	if err != nil {
		return Result{}, err
	}
	if err := c.checkSpread(s); err != nil {
		return Result{}, err
	}

	epoch := ident.Epoch(1)
	if c.OwnEpochs {
		epoch = firstEpoch(s.nextRange)
	}
	epoch += c.SkippedEpochs
	t := &Topic{
		// Share the namespace's strings among its topics, and clone the topic name so that it does not pin a
		// larger string.
		ID: c.ID, Name: Name{scope.Tenant, scope.Namespace, strings.Clone(c.Name.Topic)},
		Type: c.Type, Settings: c.Settings, Version: 1, Created: c.Created, Ranges: ranges,
	}
	for _, r := range ranges {
		r.ID, r.Epoch, r.Open.ID, r.Open.Epoch = s.nextRange, epoch, s.nextSegment, epoch
		s.nextRange = ownID(s, s.nextRange+1)
		s.nextSegment = ownID(s, s.nextSegment+1)
		s.rangeTopics[r.ID] = t.ID
	}
	s.put(t)
	return Result{Topic: t, Opened: *ranges[0].Open}, nil
}

// firstRanges returns the ranges of the new topic in partition order, without their IDs and epochs.
func (c CreateTopic) firstRanges() ([]*Range, error) {
	ranges := c.Starts.ranges(int(max(c.Settings.Partitions, 1)))
	for i, r := range ranges {
		p := Placement{c.Owner, c.Replicas}
		if len(c.Layout.Of) > 0 {
			p = c.Layout.Placements[c.Layout.Of[i]]
		}
		slots, err := slotsFor(p.Owner.Store, p.Replicas, nil)
		if err != nil {
			return nil, err
		}
		r.Owner, r.Version, r.Open = p.Owner, 1, &OpenSegment{Base: r.Start, UserBefore: r.UserBefore, Replicas: slots}
	}
	return ranges, nil
}

// firstEpoch returns the initial leader epoch of a topic that must not share epochs with any other topic
// (CreateTopic.OwnEpochs). The epoch is derived from the ID of the topic's first range. Range IDs are never
// reused, and consecutive IDs yield epochs that are 65,536 apart.
func firstEpoch(id ident.RangeID) ident.Epoch { return ident.Epoch(id)<<16 | 1 }

func (c CreateTopic) check() error {
	switch {
	case c.ID.IsZero():
		return fmt.Errorf("%w: create %s: missing topic ID", ErrMalformed, c.Name)
	case c.Owner.Store.IsZero() || c.Owner.Process.IsZero():
		return fmt.Errorf("%w: create %s: missing owner", ErrMalformed, c.Name)
	case c.SkippedEpochs >= MinRestoreEpochs+randomEpochs:
		return fmt.Errorf("%w: create %s: cannot skip %d epochs", ErrMalformed, c.Name, c.SkippedEpochs)
	case !c.Type.Valid():
		return fmt.Errorf("%w: create %s: invalid topic type %d", ErrMalformed, c.Name, c.Type)
	case !c.Layout.fits(c.Settings.Partitions):
		return fmt.Errorf("%w: create %s: the layout does not place each of the %d partitions", ErrMalformed, c.Name, c.Settings.Partitions)
	}
	if err := cmp.Or(c.Name.check(), c.Starts.Check(c.Settings.Partitions)); err != nil {
		return err
	}
	return checkSettings(c.Type, c.Settings)
}

// checkSettings returns an error if a setting is out of bounds or invalid for the topic type.
func checkSettings(t TopicType, settings Settings) error {
	if err := settings.Check(); err != nil {
		return err
	}
	if t != Log && settings.Weak() {
		return status.New(status.InvalidArgument, "a %v topic requires ack=quorum and fsync=always, got ack=%v and fsync=%v",
			t, settings.Ack, settings.Fsync)
	}
	if t != Log && settings.KeyIndex {
		return status.New(status.InvalidArgument, "key-index applies only to log topics: a %v topic is always indexed by key", t)
	}
	if settings.CompactAfter != 0 && !t.Compacts() && !settings.Compact {
		return status.New(status.InvalidArgument,
			"compact-after applies only to cache and counter topics, and with compact=true: another log keeps every record until retention deletes it")
	}
	if settings.usesCompaction() && settings.Partitions == 0 {
		return status.New(status.InvalidArgument,
			"compact, compact-within, compact-percent and tombstone-age apply only to topics with partitions: set partitions, or use a cache")
	}
	if settings.Evict && t != Cache {
		return status.New(status.InvalidArgument, "when-full=evict applies only to cache topics, not to a %v topic", t)
	}
	if settings.Tiered() && (t != Log || settings.KeyIndex) {
		return status.New(status.InvalidArgument, "local-age and local-bytes apply only to log topics without key-index: "+
			"a topic that is indexed by key is read in full at each failover, so it must stay on the nodes")
	}
	if err := settings.checkPartitions(t); err != nil {
		return err
	}
	copies := settings.Replicas
	if copies == 0 {
		copies = AutoReplicas
	}
	if settings.SpreadMin > copies {
		return status.New(status.InvalidArgument, "spread-min=%d requires at least that many replicas: also set replicas=%d",
			settings.SpreadMin, settings.SpreadMin)
	}
	return nil
}

func (c CreateTopic) checkSpread(s *State) error {
	return s.checkSpread(c.Settings, func(n *Node) bool { return n.Store == c.Owner.Store || slices.Contains(c.Replicas, n.Store) })
}

func (c AlterTopic) checkSpread(s *State, t *Topic) error {
	if c.Settings.spreadsAs(t.Settings) {
		return nil
	}
	return s.checkSpread(c.Settings, func(*Node) bool { return true })
}

// checkSpread returns an error if the topic's spread-min setting requires more zones than the nodes span. Only
// nodes that pass the filter function are counted. If zones disappear later, replica placement enforces the
// setting by leaving replicas unassigned. Only the root vnode has the node list, so commands for other vnodes
// are checked in Catalog.Admit.
func (s *State) checkSpread(settings Settings, counts func(*Node) bool) error {
	if s.vnode != Root {
		return nil
	}
	return settings.CheckZones(Zones(s.nodes, settings.Spread, counts))
}

func (c AlterTopic) apply(s *State) (Result, error) {
	if c.Token.IsZero() {
		return Result{}, fmt.Errorf("%w: alter topic %v: missing idempotency token", ErrMalformed, c.Topic)
	}
	t, err := s.find(c.Topic)
	if err != nil {
		return Result{}, err
	}
	if t.Token == c.Token {
		return Result{Repeated: true, Topic: t}, nil
	}
	if t.Version != c.Version {
		return Result{}, fmt.Errorf("%w: topic %s has version %d, expected %d", ErrConflict, t.Name, t.Version, c.Version)
	}
	if err := checkSettings(t.Type, c.Settings); err != nil {
		return Result{}, err
	}
	if c.Settings.KeyIndex != t.Settings.KeyIndex {
		return Result{}, status.New(status.InvalidArgument, "key-index cannot be changed after the topic is created")
	}
	if err := t.CheckPartitionChange(c.Settings.Partitions); err != nil {
		return Result{}, err
	}
	if err := c.checkSpread(s, t); err != nil {
		return Result{}, err
	}
	next := *t
	next.Deferred = t.Deferred.after(t.Settings, c.Settings)
	next.Settings, next.Token, next.Version = c.Settings, c.Token, t.Version+1
	s.put(&next)
	return Result{Topic: &next}, nil
}

func (c OpenSession) apply(s *State) (Result, error) {
	t, err := s.find(c.Topic)
	if err != nil {
		return Result{}, err
	}
	if t.Sessions != c.Sessions {
		return Result{}, fmt.Errorf("%w: cannot start a producer session: the session counter of topic %s is %d, but the request expected %d", ErrConflict, t.Name, t.Sessions, c.Sessions)
	}
	next := *t
	next.Sessions++
	s.put(&next)
	return Result{Topic: &next}, nil
}

func (c DeleteTopic) apply(s *State) (Result, error) {
	if _, ok := s.tombstonesByID[c.Topic]; ok {
		return Result{Repeated: true}, nil
	}
	t, err := s.find(c.Topic)
	if err != nil {
		return Result{}, err
	}
	var retired []Retired
	for _, r := range t.Ranges {
		for g := range r.allStored {
			retired = s.appendRetired(retired, t.ID, g)
		}
	}
	if err := s.checkRetiredLimit(len(retired)); err != nil {
		return Result{}, err
	}
	objects := slices.Collect(t.Objects())
	if err := s.checkRetiredObjectLimit(len(objects)); err != nil {
		return Result{}, err
	}
	s.retireObjects(objects)
	s.remove(t)
	s.retire(retired)
	if c.TombstoneSeconds > 0 {
		s.expireTombstones(c.Deleted, time.Duration(c.TombstoneSeconds)*time.Second)
	}
	s.addTombstone(Tombstone{ID: t.ID, Name: t.Name, Deleted: c.Deleted})
	return Result{Retired: retired}, nil
}

// find returns the topic with the given ID, or a status.TopicNotFound error.
func (s *State) find(id ident.TopicID) (*Topic, error) {
	if t, ok := s.byID[id]; ok {
		return t, nil
	}
	if d, ok := s.tombstonesByID[id]; ok {
		return nil, status.New(status.TopicNotFound, "topic %s was deleted at %s", d.Name.Short(), formatTime(d.Deleted))
	}
	return nil, status.New(status.TopicNotFound, "topic with ID %v not found", id)
}
