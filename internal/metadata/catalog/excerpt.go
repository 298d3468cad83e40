package catalog

import (
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
)

// Excerpt combines all catalog shards into one unsharded State that holds only the given topics; see
// State.Excerpt.
func (c *Catalog) Excerpt(topics []*Topic) *State {
	whole := *c.Root()
	whole.depth, whole.table, whole.losses = 0, nil, nil
	whole.tombstones, whole.tombstonesByID = slices.Clone(whole.tombstones), maps.Clone(whole.tombstonesByID)
	for _, s := range c.visible[1:] {
		whole.nextRange, whole.nextSegment = max(whole.nextRange, s.nextRange), max(whole.nextSegment, s.nextSegment)
		for _, t := range s.tombstones {
			if _, known := whole.tombstonesByID[t.ID]; !known && s.owns(t.Name.hash()) {
				whole.addTombstone(t)
			}
		}
	}
	return whole.Excerpt(topics)
}

// Excerpt returns a copy of the state that holds the given topics instead of its own, skipping any that are
// known to be deleted. The topics may be from a different point in time; the ID counters are raised above all
// IDs that they use.
//
// The copy omits retired segments, retired objects, unfinished replacements, the Site and access entries.
// Excerpts leave the cluster, and the access
// entries contain the private key of its certificate authority. It also omits time summaries, which a restored
// cluster computes again. They can be ten times as large as the rest, and an older `quire backup` could not read them.
func (s *State) Excerpt(topics []*Topic) *State {
	e := *s
	e.byID, e.byName, e.rangeTopics = map[ident.TopicID]*Topic{}, map[Name]*Topic{}, map[ident.RangeID]ident.TopicID{}
	e.access, e.accessToken = AccessList{}, ident.Incarnation{}
	e.bucket, e.site = s.bucket.exported(), Site{}
	e.ordered, e.retired = nil, map[retiredCopy]ident.TopicID{}
	e.retiredObjects = map[ObjectID]RetiredObject{}
	e.tombstones, e.tombstonesByID = slices.Clone(s.tombstones), maps.Clone(s.tombstonesByID)
	for _, t := range topics {
		if _, gone := e.tombstonesByID[t.ID]; gone {
			continue
		}
		e.put(t.withoutTimes().withoutAttempts())
		for _, r := range t.Ranges {
			e.rangeTopics[r.ID] = t.ID
			e.nextRange = max(e.nextRange, r.ID+1)
			for _, g := range r.All() {
				e.nextSegment = max(e.nextSegment, g.ID+1)
			}
		}
	}
	return &e
}

// IssuedRange reports whether the catalog may have allocated a range ID. It is true for all ranges that were deleted.
func (s *State) IssuedRange(id ident.RangeID) bool { return id < s.nextRange }

// End seals a range's open segment at the given committed position, and opens a new segment under the same
// epoch. An empty segment stays open. It is meant for a copy of the catalog made by Excerpt.
func (s *State) End(topic ident.TopicID, in ident.RangeID, seal Seal) error {
	t, r, err := s.findOpen(topic, in)
	if err != nil {
		return err
	}
	if err := r.checkSeal(seal); err != nil || seal.End == r.Open.Base {
		return err
	}
	next := *r
	// The backing array is shared with the original state, so copy it before appending.
	next.Segments = slices.Clone(r.Segments)
	s.rollSegment(t, &next, seal, r.Open.Replicas)
	return nil
}

// TrimThrough removes the oldest sealed segments of a range, up to and including the given one, as retention
// would. It is meant for a copy of the catalog made by Excerpt, so it marks no replicas for deletion.
func (s *State) TrimThrough(topic ident.TopicID, in ident.RangeID, through ident.SegmentID) error {
	t, err := s.find(topic)
	if err != nil {
		return err
	}
	_, err = s.Apply(Trim{Topic: topic, TopicVersion: t.Version, Range: in, Through: through})
	clear(s.retired)
	clear(s.retiredObjects)
	return err
}

// Moved returns the catalog for restoring this state's topics into a new cluster, with all segments on the
// given owner's store. Topics, ranges and segments keep their IDs and epochs; see SkipIssuedIDs.
// All open segments must be empty, which the End method ensures.
func (s *State) Moved(owner Owner) *State {
	return s.MovedWith(owner, func(ident.SegmentID) bool { return false })
}

// MovedWith is like Moved, but leaves segments in the bucket if they have a committed object and inBucket
// returns true for them. All other segments lose their objects. The new cluster owns no objects, so it reads
// the inherited ones but does not delete them.
func (s *State) MovedWith(owner Owner, inBucket func(ident.SegmentID) bool) *State {
	var bucket *Bucket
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
				g := &r.Segments[j]
				if s.bucket != nil && g.Object.Committed() && inBucket(g.ID) {
					g.Replicas, bucket = nil, &Bucket{Location: s.bucket.Location}
				} else {
					g.Replicas, g.Object = slots, nil
				}
			}
			if r.Open != nil {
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
	m.bucket = bucket
	return m
}
