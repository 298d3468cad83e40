package queue

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// A key's hash is its identity: open records and parked jobs are ordered by it, whichever range they come from. The cursor
// and the shards go by the key's position in the range that stores the record. The two differ only in a partitioned topic,
// where a key can be in any partition, and has a position in each.

// Topic is a snapshot of the ranges of a queue's topic.
type Topic interface {
	Partitioned() bool
	KeyRangeOf(id ident.RangeID) (keyspace.KeyRange, bool)
}

// SetTopic must be called after New or Load. UpdateTopic keeps the snapshot current.
func (s *State) SetTopic(t Topic) {
	s.UpdateTopic(t)
	for r := s.first; r != nil && len(s.lagging) > 0; r = r.next {
		s.identifyLagging(s.position(r.place, r.key), r.key)
	}
	if s.ByPosition {
		// The runs are read without the queue's lock. Only inherited runs use t, so it needs no later ranges; see MayLackRanges.
		s.Schedule.manifest = s.Schedule.manifest.SharedBy(func(p keyindex.Place, key uint64) ident.Position { return positionIn(t, p, key) })
	}
}

// MayLackRanges reports whether the state may have records of a partition that was added after the snapshot t. The shards would then
// disagree about whose they are, so SetTopic needs a current snapshot.
func (s *State) MayLackRanges(t Topic) bool {
	return t.Partitioned() && (!s.Schedule.manifest.Exact() || slices.ContainsFunc(s.cursor.Entries, func(e cursors.Entry) bool {
		_, known := t.KeyRangeOf(e.Place.Range)
		return !known && !e.Unassigned()
	}))
}

// UpdateTopic replaces the snapshot with a later one. It must list the range of every record that is passed to Ingest.
func (s *State) UpdateTopic(t Topic) { s.topic = t }

// Partitioned reports whether the queue's topic has partitions.
func (s *State) Partitioned() bool { return s.topic != nil && s.topic.Partitioned() }

// position returns the position at which the cursor reads the record at p, given the hash of its key.
func (s *State) position(p keyindex.Place, key uint64) ident.Position {
	return positionIn(s.topic, p, key)
}

func positionIn(t Topic, p keyindex.Place, key uint64) ident.Position {
	if t != nil {
		if keyRange, ok := t.KeyRangeOf(p.Range); ok {
			return keyspace.Place(keyRange, ident.Position(key))
		}
	}
	return ident.Position(key)
}

// SlotOfJob returns the slot that selects the shard for the record at p, given the hash of its key. That is the shard that
// reads the key's further records from the same range.
//
// In a topic without partitions, only the hash of a record without a key can lie outside its range. It is used as it is,
// because the catalog may drop that range.
func (s *State) SlotOfJob(p keyindex.Place, key uint64) Slot {
	if s.Partitioned() {
		return SlotOf(uint64(s.position(p, key)))
	}
	return SlotOf(key)
}
