package producers

import (
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/outbox"
)

// Split returns the deduplication states of the two children of a split, given the first keyspace position of
// the upper child. Each gets the parent's state, restricted to its key range. s is not modified.
func (s *State) Split(at ident.Position, lower, upper ident.RangeID) (*State, *State, error) {
	if at <= s.keyRange.First || at > s.keyRange.Last {
		return nil, nil, fmt.Errorf("cannot split the producer state of %s at %016x: position is outside the key range", s.keyRange, uint64(at))
	}
	l, err := s.Child(lower, keyspace.KeyRange{First: s.keyRange.First, Last: at - 1})
	if err != nil {
		return nil, nil, err
	}
	u, err := s.Child(upper, keyspace.KeyRange{First: at, Last: s.keyRange.Last})
	return l, u, err
}

// Child returns the deduplication state of one child of a split, which is the parent's state restricted to the
// given key range. s is not modified.
func (s *State) Child(id ident.RangeID, keyRange keyspace.KeyRange) (*State, error) {
	s.mustBeComplete()
	if both, some := s.keyRange.Intersect(keyRange); !some || both != keyRange {
		return nil, fmt.Errorf("cannot narrow the producer state of %s to %s: not a subrange", s.keyRange, keyRange)
	}
	c := New(id, keyRange)
	for producerID, p := range s.producers {
		var entries []entry
		for _, e := range p.entries {
			if both, some := e.keyRange.Intersect(keyRange); some {
				entries = append(entries, e.cloneFor(both))
			}
		}
		c.put(producerID, &producer{p.session, p.last, entries})
	}
	c.Effects = s.Effects.Child(keyRange)
	if keyRange.First == s.keyRange.First { // this child continues the partition
		c.Txns = s.Txns.Heir()
	}
	if s.Policy.KafkaPartitioner && keyRange.First == s.keyRange.First {
		keyRange = keyspace.Full() // any key may stay in the partition that this child continues
	}
	c.Policy, c.messages = s.Policy, s.messages.child(keyRange)
	return c, nil
}

// Merge returns the state of the range formed by merging two adjacent ranges at the given log time. It keeps
// the sequence numbers of both parents, each for its own key range. If the parents know different sessions of a
// producer, the newer session wins, and starts with no sequence numbers in the other parent's key range. The
// result may exceed MaxProducers, in which case new producers are rejected until enough have expired. The
// inputs are not modified.
func Merge(lower, upper *State, id ident.RangeID, now ident.Timestamp) (*State, error) {
	lower.mustBeComplete()
	upper.mustBeComplete()
	if lower.keyRange.Last+1 != upper.keyRange.First || upper.keyRange.First == 0 {
		return nil, fmt.Errorf("cannot merge the producer states of %s and %s: key ranges are not adjacent", lower.keyRange, upper.keyRange)
	}
	m := New(id, keyspace.KeyRange{First: lower.keyRange.First, Last: upper.keyRange.Last})
	for producerID := range lower.producers {
		m.merge(producerID, lower, upper, now)
	}
	for producerID := range upper.producers {
		if m.producers[producerID] == nil {
			m.merge(producerID, lower, upper, now)
		}
	}
	m.Effects = outbox.Merge(&lower.Effects, &upper.Effects)
	m.Policy, m.messages = lower.Policy, mergeMessages(&lower.messages, &upper.messages)
	return m, nil
}

// merge combines a producer's state from the two parent ranges of a merge and adds it to s, unless the producer
// has expired in both.
func (s *State) merge(id batch.ProducerID, lower, upper *State, now ident.Timestamp) {
	l, u := lower.live(id, now), upper.live(id, now)
	var p producer
	for _, side := range []*producer{l, u} {
		if side != nil {
			p.session = max(p.session, side.session)
			p.last = max(p.last, side.last)
		}
	}
	if l == nil && u == nil {
		return
	}
	for _, e := range slices.Concat(lower.session(l, p.session), upper.session(u, p.session)) {
		p.entries = append(p.entries, e.cloneFor(e.keyRange))
	}
	s.put(id, &p)
}
