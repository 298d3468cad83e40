package catalog

import (
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/ident"
)

// Excerpt is all vnodes as one state with these topics, see State.Excerpt.
func (c *Catalog) Excerpt(topics []*Topic) *State {
	whole := *c.Root()
	whole.depth, whole.table, whole.losses = 0, nil, nil
	whole.tombstones, whole.gone = slices.Clone(whole.tombstones), maps.Clone(whole.gone)
	for _, s := range c.seen[1:] {
		whole.nextRange, whole.nextSegment = max(whole.nextRange, s.nextRange), max(whole.nextSegment, s.nextSegment)
		for _, t := range s.tombstones {
			if _, known := whole.gone[t.ID]; !known && s.owns(t.Name.hash()) {
				whole.bury(t)
			}
		}
	}
	return whole.Excerpt(topics)
}

// Excerpt is the catalog with these topics in the place of its own, without what is retired, and without who may
// do what: it leaves the cluster, and with that would the key of its authority. Topics
// that it knows as deleted are left out. They may be as they were at another time: its counters
// are above all that they have.
func (s *State) Excerpt(topics []*Topic) *State {
	e := *s
	e.byID, e.byName, e.homes = map[ident.TopicID]*Topic{}, map[Name]*Topic{}, map[ident.RangeID]ident.TopicID{}
	e.access, e.accessToken = nil, ident.Incarnation{}
	e.ordered, e.retired = nil, map[retiredCopy]ident.TopicID{}
	e.tombstones, e.gone = slices.Clone(s.tombstones), maps.Clone(s.gone)
	for _, t := range topics {
		if _, gone := e.gone[t.ID]; gone {
			continue
		}
		e.put(t)
		for _, r := range t.Ranges {
			e.homes[r.ID] = t.ID
			e.nextRange = max(e.nextRange, r.ID+1)
			for _, g := range r.All() {
				e.nextSegment = max(e.nextSegment, g.ID+1)
			}
		}
	}
	return &e
}

// End ends the open segment of a range, and opens the next one under the same grant. It is for an Excerpt:
// what was committed there is sealed. One without records stays.
func (s *State) End(topic ident.TopicID, in ident.RangeID, seal Seal) error {
	t, r, err := s.findOpen(topic, in)
	if err != nil {
		return err
	}
	if err := r.checkSeal(seal); err != nil || seal.End == r.Open.Base {
		return err
	}
	next := *r
	// The state that this is an excerpt of has the array as well.
	next.Segments = slices.Clone(r.Segments)
	s.succeed(t, &next, seal, r.Open.Replicas)
	return nil
}

// Leave lets go of the first sealed segments of a range, up to one, as retention does.
func (s *State) Leave(topic ident.TopicID, in ident.RangeID, through ident.SegmentID) error {
	t, err := s.find(topic)
	if err != nil {
		return err
	}
	_, err = s.Apply(Trim{Topic: topic, TopicVersion: t.Version, Range: in, Through: through})
	clear(s.retired)
	return err
}

// movedRanges is how many ids a catalog that is moved leaves free. In the cluster that it comes from
// ranges, and with them epochs, go on to be given out. A cursor or a version of there must not name
// something else here.
const movedRanges = 1 << 24

// Moved is the catalog of a new cluster, on the store of the owner, that has the topics of this one. Topics,
// ranges and segments keep their identities, and a range goes on in an epoch that the old cluster will not
// reach. The segments that were open have to be without records, see End.
func (s *State) Moved(owner Owner) *State {
	slots := []ident.StoreID{owner.Store}
	var topics []*Topic
	for _, t := range s.ordered {
		next := *t
		next.Ranges = make([]*Range, len(t.Ranges))
		for i, r := range t.Ranges {
			r := *r
			r.Owner = owner
			r.Segments = slices.Clone(r.Segments)
			for j := range r.Segments {
				r.Segments[j].Replicas = slots
			}
			if r.Open != nil {
				r.Epoch += ident.Epoch(firstEpoch(movedRanges) - 1)
				open := *r.Open
				open.Epoch, open.Replicas = r.Epoch, slots
				r.Open = &open
			}
			next.Ranges[i] = &r
		}
		topics = append(topics, &next)
	}
	m := s.Excerpt(topics)
	m.cluster, m.nodes = ident.Incarnation{}, nil
	m.nextRange += movedRanges
	return m
}
