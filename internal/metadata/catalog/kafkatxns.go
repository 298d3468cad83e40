package catalog

import (
	"fmt"
	"sort"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
)

// NoteKafkaTxns sets Topic.KafkaTxns for good. The command is idempotent.
type NoteKafkaTxns struct {
	Topic ident.TopicID
}

func (c NoteKafkaTxns) apply(s *State) (Result, error) {
	t, err := s.find(c.Topic)
	switch {
	case err != nil:
		return Result{}, err
	case !t.Partitioned():
		return Result{}, fmt.Errorf("%w: topic %s has no partitions for Kafka's transactions", ErrMalformed, t.Name)
	case t.KafkaTxns:
		return Result{Repeated: true, Topic: t}, nil
	}
	next := *t
	next.KafkaTxns = true
	s.put(&next)
	return Result{Topic: &next}, nil
}

// Timeline returns a number that changes whenever the cluster may have lost acknowledged writes. A Kafka producer that has outlived the
// loss could otherwise commit the rest of its transaction (X12). Only the root vnode has it.
func (s *State) Timeline() uint64 { return s.timeline }

// forkTimeline starts a new timeline. A cluster that cannot have had a Kafka transaction stays at 0, so older releases can read its catalog.
func (s *State) forkTimeline(random ident.Incarnation) {
	if s.pinnedLevel.Has(feature.KafkaTxns) {
		s.timeline = xxh3.HashSeed(random[:], s.timeline)
	}
}

// Removals returns a number that rises whenever a trim or a replacement removes records from the partition of r, which may be any range of
// its chain. Of two versions of a topic, the one with the lower number is thus the older.
func (t *Topic) Removals(r *Range) (n uint64) {
	r, ok := t.Range(r.ID)
	if !ok {
		return 0
	}
	for r.Link != nil && r.Sealed() {
		r = t.must(r.Children[0])
	}
	for ; r != nil; r = t.Predecessor(r) {
		// An attempt counts when it begins, and again when it ends.
		if n += uint64(r.Start) + 2*r.Replacements; r.Replacing != nil {
			n--
		}
	}
	return n
}

// HasOriginals reports whether any Kafka offset from first up to end is in a segment as its leader wrote it, or is yet to be written. r is
// the partition's active range.
func (t *Topic) HasOriginals(r *Range, first, end uint64) bool {
	if end > r.KafkaOffset(r.UsersBeforeEnd()) {
		return true
	}
	for ; r != nil; r = t.Predecessor(r) {
		i := sort.Search(len(r.Segments), func(i int) bool { return first < r.KafkaOffset(r.Segments[i].UserBefore+r.Segments[i].Users) })
		for ; i < len(r.Segments) && r.KafkaOffset(r.Segments[i].UserBefore) < end; i++ {
			if g := &r.Segments[i]; g.Replacement == nil && g.Users > 0 {
				return true
			}
		}
	}
	return false
}
