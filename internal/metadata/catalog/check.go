package catalog

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
)

// counterBound is larger than any counter that a catalog can reach, yet small enough that the sum of two
// counters cannot overflow.
const counterBound = 1 << 62

// Check walks the whole state and verifies every invariant. An error indicates a bug in this package or a
// corrupt snapshot.
func (s *State) Check() error {
	if s.nextRange < 1 || s.nextSegment < 1 || s.nextRange > counterBound || s.nextSegment > counterBound ||
		s.deletions > counterBound {
		return fmt.Errorf("the catalog's counters are out of bounds: next range ID %d, next segment ID %d, %d topic deletions",
			s.nextRange, s.nextSegment, s.deletions)
	}
	if err := s.checkVnode(); err != nil {
		return err
	}
	if err := s.checkNamespaces(); err != nil {
		return err
	}
	if err := s.checkNodes(); err != nil {
		return err
	}
	if err := s.checkAccess(); err != nil {
		return err
	}
	used := &usedIDs{ranges: map[ident.RangeID]bool{}, segments: map[ident.SegmentID]usedSegment{}}
	if err := s.checkTopics(used); err != nil {
		return err
	}
	if err := s.checkRetired(used); err != nil {
		return err
	}
	if err := s.checkObjects(); err != nil {
		return err
	}
	return s.checkTombstones()
}

func (s *State) checkNamespaces() error {
	for i, n := range s.namespaces {
		// Validate the tenant and namespace by pairing them with a valid topic name.
		if err := (Name{n.Tenant, n.Namespace, "t"}).check(); err != nil {
			return err
		}
		if i > 0 && s.namespaces[i-1].compare(n) >= 0 {
			return fmt.Errorf("namespace %v is a duplicate or out of order in the catalog's sorted list of namespaces", n)
		}
	}
	if _, ok := s.namespace(Name{Tenant: DefaultTenant, Namespace: DefaultNamespace}); !ok {
		return fmt.Errorf("default namespace %s/%s is missing", DefaultTenant, DefaultNamespace)
	}
	return nil
}

func (s *State) checkNodes() error {
	if len(s.nodes) > MaxNodes {
		return fmt.Errorf("%d nodes exceed the limit of %d", len(s.nodes), MaxNodes)
	}
	for i, n := range s.nodes {
		if err := n.check(); err != nil {
			return err
		}
		if n.Store.IsZero() || n.Process.IsZero() || i > 0 && slices.Compare(s.nodes[i-1].Store[:], n.Store[:]) >= 0 {
			return fmt.Errorf("node %s (store %v, process %v) has a zero ID or is out of order", n.Name, n.Store, n.Process)
		}
		if holder, ok := s.named(n.Name); ok && holder != n && !n.Lost {
			return fmt.Errorf("node name %s is used by both store %v and store %v", n.Name, holder.Store, n.Store)
		}
	}
	return nil
}

func (s *State) checkTopics(used *usedIDs) error {
	if n := len(s.ordered); n != len(s.byID) || n != len(s.byName) || n > MaxVnodes*MaxVnodeTopics {
		return fmt.Errorf("topic counts are inconsistent or too large: %d listed, %d by name, %d by ID, maximum %d", n, len(s.byName), len(s.byID), MaxVnodes*MaxVnodeTopics)
	}
	for i, t := range s.ordered {
		if s.byID[t.ID] != t || s.byName[t.Name] != t {
			return fmt.Errorf("topic %s differs between the catalog's index by name and its index by ID", t.Name)
		}
		if i > 0 && s.ordered[i-1].Name.Compare(t.Name) >= 0 {
			return fmt.Errorf("topic %s is out of order in the catalog's sorted list of topics", t.Name)
		}
		if err := t.check(); err != nil {
			return fmt.Errorf("topic %s: %w", t.Name, err)
		}
		if err := s.checkIDs(t, used); err != nil {
			return fmt.Errorf("topic %s: %w", t.Name, err)
		}
	}
	if len(s.rangeTopics) != len(used.ranges) {
		return fmt.Errorf("the catalog's index of ranges has %d entries, but the topics have %d ranges", len(s.rangeTopics), len(used.ranges))
	}
	return nil
}

func (t *Topic) check() error {
	if err := t.Name.check(); err != nil {
		return err
	}
	switch {
	case t.ID.IsZero():
		return errors.New("missing topic ID")
	case !t.Type.Valid():
		return fmt.Errorf("invalid topic type %d", t.Type)
	case t.Version < 1 || t.Version > counterBound:
		return fmt.Errorf("topic version %d is out of range", t.Version)
	case t.Token.IsZero() != (t.Version == 1):
		return fmt.Errorf("topic version %d has the idempotency token %v, which must be zero in version 1 and nonzero afterwards", t.Version, t.Token)
	}
	if err := checkSettings(t.Type, t.Settings); err != nil {
		return err
	}
	for _, r := range t.Ranges {
		if err := r.check(); err != nil {
			return fmt.Errorf("range %v: %w", r.ID, err)
		}
	}
	if n := t.Settings.Partitions; n > 0 && t.ActiveRanges() != int(n) {
		return fmt.Errorf("%d active ranges differ from partitions=%d", t.ActiveRanges(), n)
	}
	if err := cmp.Or(t.checkLineage(), t.checkErasures()); err != nil {
		return err
	}
	return cmp.Or(t.checkLinks(), t.checkTiling())
}

// checkLineage verifies that parent and child ranges refer to each other, that children are newer than their
// parents, and that they cover their parents' keys.
func (t *Topic) checkLineage() error {
	for _, r := range t.Ranges {
		next := r.KeyRange.First
		for _, id := range r.Children {
			child, ok := t.Range(id)
			switch {
			case !ok || id <= r.ID:
				return fmt.Errorf("range %v lists the child range %v, which does not exist or is not newer than it", r.ID, id)
			case child.Epoch <= r.Epoch || child.LastTime < r.LastTime:
				return fmt.Errorf("range %v (epoch %d) must have a higher epoch than its parent range %v (epoch %d), and no earlier append time", id, child.Epoch, r.ID, r.Epoch)
			case !slices.Contains(child.Parents, r.ID):
				return fmt.Errorf("range %v does not list its parent %v", id, r.ID)
			case len(r.Children) > 1 && child.KeyRange.First != next:
				return fmt.Errorf("the key ranges of the children of range %v have a gap or an overlap before child %v", r.ID, id)
			case len(r.Children) == 1 && (child.KeyRange.First > r.KeyRange.First || child.KeyRange.Last < r.KeyRange.Last):
				return fmt.Errorf("merged range %v with key range %v does not cover its parent %v with key range %v", id, child.KeyRange, r.ID, r.KeyRange)
			}
			next = child.KeyRange.Last + 1
		}
		if len(r.Children) > 2 || len(r.Children) > 1 && next != r.KeyRange.Last+1 {
			return fmt.Errorf("the %d children of range %v must be two ranges that together cover its keys, but they end before key position %016x", len(r.Children), r.ID, uint64(next))
		}
		for _, id := range r.Parents {
			if parent, ok := t.Range(id); !ok || !slices.Contains(parent.Children, r.ID) {
				return fmt.Errorf("range %v has no parent %v", r.ID, id)
			}
		}
	}
	return nil
}

// checkTiling verifies that a topic's active ranges cover the whole keyspace, without gaps or overlaps.
func (t *Topic) checkTiling() error {
	var keyRanges []keyspace.KeyRange
	for _, r := range t.Ranges {
		if !r.Sealed() {
			keyRanges = append(keyRanges, r.KeyRange)
		}
	}
	slices.SortFunc(keyRanges, func(a, b keyspace.KeyRange) int { return cmp.Compare(a.First, b.First) })
	if len(keyRanges) == 0 || keyRanges[0].First != 0 || keyRanges[len(keyRanges)-1].Last != keyspace.Full().Last {
		return errors.New("the ranges do not cover the keyspace")
	}
	for i := 1; i < len(keyRanges); i++ {
		if keyRanges[i].First != keyRanges[i-1].Last+1 {
			return fmt.Errorf("key ranges %v and %v are not adjacent", keyRanges[i-1], keyRanges[i])
		}
	}
	return nil
}

// usedIDs records the range and segment IDs seen so far, to detect reuse.
type usedIDs struct {
	ranges   map[ident.RangeID]bool
	segments map[ident.SegmentID]usedSegment
}

// usedSegment is the topic of a segment, and its entry there unless it only awaits deletion.
type usedSegment struct {
	topic ident.TopicID
	entry *OpenSegment
}

func (u *usedIDs) segment(id, next ident.SegmentID, use usedSegment) error {
	if _, used := u.segments[id]; id < 1 || id >= next || used {
		return fmt.Errorf("segment ID %v is a duplicate or out of range (next ID is %d)", id, next)
	}
	u.segments[id] = use
	return nil
}

func (s *State) checkIDs(t *Topic, used *usedIDs) error {
	for i, r := range t.Ranges {
		if r.ID < 1 || r.ID >= s.nextRange || used.ranges[r.ID] || i > 0 && t.Ranges[i-1].ID >= r.ID {
			return fmt.Errorf("range ID %v is a duplicate, out of order or out of range (next ID is %d)", r.ID, s.nextRange)
		}
		if s.rangeTopics[r.ID] != t.ID {
			return fmt.Errorf("range %v is indexed under topic %v, expected %v", r.ID, s.rangeTopics[r.ID], t.ID)
		}
		used.ranges[r.ID] = true
		for g := range r.allStored {
			if err := used.segment(g.ID, s.nextSegment, usedSegment{t.ID, g}); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *State) checkRetired(used *usedIDs) error {
	if len(s.retired) > MaxRetired {
		return fmt.Errorf("%d segment replicas are pending deletion, which exceeds the limit of %d", len(s.retired), MaxRetired)
	}
	for _, r := range s.retiredInOrder() {
		_, live := s.byID[r.Topic]
		use := used.segments[r.Segment]
		if use.topic == r.Topic && use.entry != nil && use.entry.On(r.Store) {
			return fmt.Errorf("segment %v of topic %v is pending deletion on store %v, which is still listed as one of its replicas", r.Segment, r.Topic, r.Store)
		}
		if use.topic != r.Topic {
			if err := used.segment(r.Segment, s.nextSegment, usedSegment{topic: r.Topic}); err != nil {
				return fmt.Errorf("segment pending deletion: %w", err)
			}
		}
		if s.lost(r.Store) {
			return fmt.Errorf("retired segment %v is pending deletion on lost store %v", r.Segment, r.Store)
		}
		_, gone := s.tombstonesByID[r.Topic]
		// A segment awaiting deletion must belong to a live topic or to one with a tombstone, unless old
		// tombstones have been dropped.
		forgotten := s.deletions > uint64(len(s.tombstones))
		if r.Topic.IsZero() || r.Store.IsZero() || !live && !gone && !forgotten {
			return fmt.Errorf("segment %v of topic %v is pending deletion on store %v, but the topic is unknown or the store ID is zero", r.Segment, r.Topic, r.Store)
		}
	}
	return nil
}

func (s *State) checkTombstones() error {
	n := len(s.tombstones)
	if n != len(s.tombstonesByID) || uint64(n) > min(s.deletions, MaxTombstones) || n == 0 && s.deletions > 0 {
		return fmt.Errorf("inconsistent tombstone count: %d listed, %d by ID, %d deletions, maximum %d",
			n, len(s.tombstonesByID), s.deletions, MaxTombstones)
	}
	for _, t := range s.tombstones {
		if err := t.Name.check(); err != nil {
			return fmt.Errorf("tombstone of a deleted topic: %w", err)
		}
		if _, live := s.byID[t.ID]; live || t.ID.IsZero() || s.tombstonesByID[t.ID] != t {
			return fmt.Errorf("the tombstone of deleted topic %s has ID %v, which is zero or also belongs to another tombstone or an existing topic", t.Name, t.ID)
		}
	}
	return nil
}
