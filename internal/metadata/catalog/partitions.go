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

// PartitionLink places a range in the chain of ranges that make up a partition. It is immutable.
type PartitionLink struct {
	Partition uint32
	// Base is added to the range's count of user records to get a Kafka offset.
	Base uint64
}

// KafkaOffset returns the Kafka offset of the record that has the given number of user records before it in the range.
func (r *Range) KafkaOffset(userBefore uint64) uint64 {
	if r.Link == nil {
		return userBefore
	}
	return r.Link.Base + userBefore
}

// Chain returns the ranges of r's partition up to r, oldest first.
func (t *Topic) Chain(r *Range) []*Range {
	chain := []*Range{r}
	for r.Link != nil && len(r.Parents) == 1 {
		parent := t.must(r.Parents[0])
		if parent.Link == nil || parent.Link.Partition != r.Link.Partition {
			break
		}
		chain, r = append(chain, parent), parent
	}
	slices.Reverse(chain)
	return chain
}

// Partitioned reports whether the topic has a fixed number of ranges, which Kafka clients see as partitions.
func (t *Topic) Partitioned() bool { return t.Settings.Partitions > 0 }

// Partitions returns the active ranges in key order. In a partitioned topic, the index of each is its partition number.
func (t *Topic) Partitions() []*Range {
	active := slices.DeleteFunc(slices.Clone(t.Ranges), (*Range).Sealed)
	slices.SortFunc(active, func(a, b *Range) int { return cmp.Compare(a.KeyRange.First, b.KeyRange.First) })
	return active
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
	return status.New(status.InvalidArgument, "cannot split or merge topic %s: it has the permanent setting partitions=%d",
		t.Name.Short(), t.Settings.Partitions)
}

// CheckPartitionChange returns an error unless the topic's partitions setting is n, or can become n. Kafka clients read
// only the active ranges, so no records may be left in their ancestors.
func (t *Topic) CheckPartitionChange(n uint32) error {
	switch active := t.ActiveRanges(); {
	case n == t.Settings.Partitions:
		return nil
	case t.Partitioned():
		return status.New(status.InvalidArgument, "topic %s has partitions=%d, which cannot be changed: copy its records to a new topic",
			t.Name.Short(), t.Settings.Partitions)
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
// partitions divide the keyspace evenly. Without offsets, they start at 0.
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

// of returns the key range and the first offset of the i-th of n partitions.
func (s *PartitionStarts) of(i, n int) (keys keyspace.KeyRange, offset uint64) {
	if keys = keyspace.Part(i, n); len(s.Positions) > 0 {
		keys = keyspace.KeyRange{First: ident.Position(s.Positions[i]), Last: ident.Position(s.Positions[(i+1)%n] - 1)}
	}
	if len(s.Offsets) > 0 {
		offset = s.Offsets[i]
	}
	return keys, offset
}

// Check returns an error unless s describes the given number of partitions.
func (s *PartitionStarts) Check(partitions uint32) error {
	valid := (len(s.Positions) == 0 || len(s.Positions) == int(partitions) && s.Positions[0] == 0) &&
		(len(s.Offsets) == 0 || len(s.Offsets) == int(partitions) && slices.Max(s.Offsets) <= counterBound/2)
	for i := 1; valid && i < len(s.Positions); i++ {
		valid = s.Positions[i] > s.Positions[i-1]
	}
	if !valid {
		return status.New(status.InvalidArgument,
			"a restored topic needs a first offset and a first key hash for each of its %d partitions, and the hashes must ascend from 0", partitions)
	}
	return nil
}
