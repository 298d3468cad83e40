package catalog

import (
	"cmp"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/status"
)

// MaxPartitions is the upper limit of the partitions setting.
const MaxPartitions = 4_096

// Partitioner is the function that maps a key to a partition.
type Partitioner uint8

// The partitioners. The numeric values are persisted.
const (
	// PartitionerHash selects the partition whose key range contains the key's hash. It is the default.
	PartitionerHash Partitioner = 0
	// PartitionerMurmur2 is the default of Kafka's Java client.
	PartitionerMurmur2 Partitioner = 1
	// PartitionerCRC32 is the default of librdkafka.
	PartitionerCRC32 Partitioner = 2
)

func (p Partitioner) String() string {
	switch p {
	case PartitionerHash:
		return "hash"
	case PartitionerMurmur2:
		return "murmur2"
	case PartitionerCRC32:
		return "crc32"
	default:
		return "unknown"
	}
}

// Partitioned reports whether the topic's active ranges are partitions, which Kafka clients can use.
func (t *Topic) Partitioned() bool { return t.Settings.Partitions > 0 }

// Partitions returns the active range of each partition, by number. That is key order, unless the ranges have links. For a topic
// without partitions, it returns the active ranges in key order.
func (t *Topic) Partitions() []*Range {
	active := slices.DeleteFunc(slices.Clone(t.Ranges), (*Range).Sealed)
	if active[0].Link == nil {
		slices.SortFunc(active, func(a, b *Range) int { return cmp.Compare(a.KeyRange.First, b.KeyRange.First) })
	}
	return InPartitionOrder(active)
}

// InPartitionOrder is like Topic.Partitions, given the active ranges in key order. It may return that slice, and does not modify it.
func InPartitionOrder(active []*Range) []*Range {
	if active[0].Link == nil {
		return active
	}
	partitions := make([]*Range, len(active))
	for _, r := range active {
		partitions[r.Link.Partition] = r
	}
	return partitions
}

// MayHoldKey reports whether a range of the topic can have records with the given key. A Kafka producer may send a key to
// any partition.
func (t *Topic) MayHoldKey(r *Range, key []byte) bool {
	return t.Partitioned() || r.KeyRange.Contains(keyspace.PositionOf(key))
}

// KeyRangeOf returns the key range of one of the topic's ranges, or false if the catalog does not list that range.
func (t *Topic) KeyRangeOf(id ident.RangeID) (keyspace.KeyRange, bool) {
	if r, ok := t.Range(id); ok {
		return r.KeyRange, true
	}
	return keyspace.KeyRange{}, false
}

// CheckElastic returns an error if the topic's ranges must not be split or merged.
func (t *Topic) CheckElastic() error {
	if !t.Partitioned() {
		return nil
	}
	return status.New(status.InvalidArgument, "cannot split or merge topic %s: it has partitions=%d, which can only be raised",
		t.Name.Short(), t.Settings.Partitions)
}

// CheckPartitionChange returns an error unless the topic's partitions setting is n, or AlterTopic can make it n. The active
// ranges then become the partitions, so no records may be left in their ancestors. Further partitions are added by Split.
func (t *Topic) CheckPartitionChange(n uint32) error {
	switch active := t.ActiveRanges(); {
	case n == t.Settings.Partitions:
		return nil
	case n < t.Settings.Partitions:
		return status.New(status.InvalidArgument, "topic %s has partitions=%d, which cannot be lowered to %d: copy its records to a new topic",
			t.Name.Short(), t.Settings.Partitions, n)
	case int(n) != active:
		return status.New(status.InvalidArgument,
			"partitions must equal the number of ranges of an existing topic, which is %d for %s: use partitions=%d, or create a new topic",
			active, t.Name.Short(), active)
	case slices.ContainsFunc(t.Ranges, (*Range).endedWithRecords):
		return status.New(status.InvalidArgument,
			"topic %s has records from before a split or merge, which belong to no partition: trim them, or create a new topic", t.Name.Short())
	}
	return nil
}

// endedWithRecords reports whether the range was split or merged and still has records that readers can see.
func (r *Range) endedWithRecords() bool {
	if !r.Sealed() || len(r.Segments) == 0 {
		return false
	}
	last := &r.Segments[len(r.Segments)-1]
	return last.UserBefore+last.Users > r.First().UserBefore
}

// checkPartitions returns an error if the settings of partitions conflict with the topic's type or another setting.
func (s Settings) checkPartitions(t TopicType) error {
	switch {
	case s.Partitioner > PartitionerCRC32:
		return status.New(status.InvalidArgument, "unknown partitioner %d", uint8(s.Partitioner))
	case !s.KafkaConfigs.isCanonical():
		return status.New(status.InvalidArgument, "kafka-configs must be sorted NAME=VALUE pairs, got %s", quote(string(s.KafkaConfigs)))
	case s.Partitions == 0 && s.Partitioner != PartitionerHash:
		return status.New(status.InvalidArgument, "partitioner=%v applies only to topics with partitions", s.Partitioner)
	case s.Partitions == 0 && s.KafkaConfigs != "":
		return status.New(status.InvalidArgument, "kafka-configs applies only to topics with partitions")
	case s.Partitions == 0:
		return nil
	case t != Log:
		return status.New(status.InvalidArgument, "partitions applies only to log topics, not to a %v topic", t)
	case s.KeyIndex:
		return status.New(status.InvalidArgument, "partitions cannot be combined with key-index: a Kafka producer may send a key to any partition")
	case s.Weak():
		return status.New(status.InvalidArgument,
			"partitions requires ack=quorum and fsync=always, got ack=%v and fsync=%v: the offsets of lost records would be used again", s.Ack, s.Fsync)
	}
	return nil
}

// Placement is the first leader of a range and the replicas of its first segment, as in CreateTopic.
type Placement struct {
	Owner    Owner
	Replicas []ident.StoreID
}

// maxPlacements keeps the Layout of the largest topic within MaxCommand.
const maxPlacements = 96

// Layout places the partitions of a new topic. Partitions share placements, because one for each would not fit in a
// command.
type Layout struct {
	Placements []Placement
	// Of holds each partition's index in Placements.
	Of []uint32
}

// Add places the next partition. If the layout has too many distinct placements, it substitutes one that has the same
// leader, or else any.
func (l *Layout) Add(p Placement) {
	i := slices.IndexFunc(l.Placements, func(q Placement) bool { return q.Owner == p.Owner && slices.Equal(q.Replicas, p.Replicas) })
	switch {
	case i >= 0:
	case len(l.Placements) < maxPlacements:
		i, l.Placements = len(l.Placements), append(l.Placements, p)
	default:
		i = len(l.Of) % maxPlacements
		for k := range maxPlacements {
			if j := (i + k) % maxPlacements; l.Placements[j].Owner == p.Owner {
				i = j
				break
			}
		}
	}
	l.Of = append(l.Of, uint32(i))
}

// fits reports whether the layout is empty, or places exactly the given number of partitions.
func (l *Layout) fits(partitions uint32) bool {
	if len(l.Of) == 0 {
		return len(l.Placements) == 0
	}
	unowned := func(p Placement) bool { return p.Owner.Store.IsZero() || p.Owner.Process.IsZero() }
	return len(l.Of) == int(partitions) && int64(slices.Max(l.Of)) < int64(len(l.Placements)) && !slices.ContainsFunc(l.Placements, unowned)
}

// PartitionStarts holds the first key position and the first offset of each partition of a new topic. Without positions, the
// partitions divide the keyspace evenly. Without offsets, they start at 0. The positions of a topic that has gained
// partitions need not ascend.
type PartitionStarts struct{ Positions, Offsets []uint64 }

// Compact returns s without its positions if they are the default, so that the largest topic fits in a command.
func (s PartitionStarts) Compact() PartitionStarts {
	for i, p := range s.Positions {
		if ident.Position(p) != keyspace.Part(i, len(s.Positions)).First {
			return s
		}
	}
	return PartitionStarts{Offsets: s.Offsets}
}

// NeedsLinks reports whether the partitions are not in key order.
func (s *PartitionStarts) NeedsLinks() bool { return !slices.IsSorted(s.Positions) }

// ranges returns the first ranges of n partitions, with only their key ranges, starts and links.
func (s *PartitionStarts) ranges(n int) []*Range {
	ranges, sorted, linked := make([]*Range, n), slices.Sorted(slices.Values(s.Positions)), s.NeedsLinks()
	for i := range ranges {
		r := &Range{KeyRange: keyspace.Part(i, n)}
		if len(sorted) > 0 {
			k, _ := slices.BinarySearch(sorted, s.Positions[i])
			r.KeyRange = keyspace.KeyRange{First: ident.Position(sorted[k]), Last: ident.Position(sorted[(k+1)%n] - 1)}
		}
		if len(s.Offsets) > 0 {
			r.Start, r.UserBefore = ident.Offset(s.Offsets[i]), s.Offsets[i]
		}
		if linked {
			r.Link = &PartitionLink{Partition: uint32(i)}
		}
		ranges[i] = r
	}
	return ranges
}

// Check returns an error unless s describes the given number of partitions.
func (s *PartitionStarts) Check(partitions uint32) error {
	distinct := len(slices.Compact(slices.Sorted(slices.Values(s.Positions)))) == len(s.Positions)
	if (len(s.Positions) == 0 || len(s.Positions) == int(partitions) && s.Positions[0] == 0 && distinct) &&
		(len(s.Offsets) == 0 || len(s.Offsets) == int(partitions) && slices.Max(s.Offsets) <= counterBound/2) {
		return nil
	}
	return status.New(status.InvalidArgument,
		"a restored topic needs a first offset and a first key hash for each of its %d partitions, and the hashes must be distinct and begin with 0", partitions)
}
