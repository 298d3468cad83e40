package leader

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// Only a range and its descendants can recognize a retry of one of its appends. Routing by hash leads there by itself, but Kafka's
// partitioners move almost every key when a partition is added. An append therefore keeps its partition once it has been assigned to
// one, and a producer names the generation of the topic by which all attempts of a batch are divided.

// AssignTo notes that the append belongs to the range with the given keys, for the case that this range is split.
func (a *Append) AssignTo(keys keyspace.KeyRange) { a.home, a.assigned = keys.First, true }

// reroute is Route for an append whose range was split or merged. The records that do not go by their hashes go to the range that
// begins at the same position, which continues a partition.
func (s *Routes) reroute(a *Append) ([]Part, error) {
	heir := s.Find(a.home)
	switch {
	case a.Kind == AppendKafka, a.Kind == AppendTxnStep:
		return []Part{{heir, *a}}, nil
	case a.Kind != AppendBatch || !s.HasKafkaPartitioner():
		return s.route(a, uint64(heir))
	}
	s = s.among(s.ranges[heir : heir+1])
	if a.sequenced == nil {
		if a.Span.Valid() {
			a.Span = s.ranges[heir].KeyRange
		}
		return s.route(a, uint64(heir))
	}
	// Each part keeps the predecessor. If that has gone only to another child, the producer has to retry.
	parts, err := s.buildParts(a, &a.sequenced.fields)
	if err != nil {
		return nil, InvalidBatch(err)
	}
	return finishParts(a, parts), nil
}

// among returns routes in which Kafka's partitioners see only the given partitions.
func (s Routes) among(partitions []*catalog.Range) *Routes {
	s.partitions = partitions
	return &s
}

// Generation returns 1 plus the number of partitions that the topic has gained.
func (s *Routes) Generation() uint32 { return 1 + s.added }

// IsAdded reports whether a partition is one of those that the topic has gained.
func (s *Routes) IsAdded(partition int32) bool { return int(partition) >= len(s.ranges)-int(s.added) }

// FixGeneration makes Partition divide an idempotent batch among the partitions of a generation, or of the current one if that is 0.
// Unless keep is set, it rejects any but the current one, so that a producer that has been idle does not misplace its keys.
func (s *Routes) FixGeneration(a *Append, generation uint32, keep bool) error {
	current := s.Generation()
	switch {
	case a.sequenced == nil || s.topic.Settings.Partitioner == catalog.PartitionerHash:
		return nil
	case generation == 0:
		generation = current
	case generation != current && !keep:
		return &Rejection{
			Err: status.New(status.RangeMoved, "the topic now has %d partitions", len(s.ranges)), Cuts: []ident.Position{0}, Generation: current,
		}
	case generation > current:
		return status.New(status.Unavailable, "this broker does not know all partitions of the topic yet")
	}
	a.partitions = uint16(len(s.ranges) - int(current-generation))
	return nil
}

// kafkaOffset returns the Kafka offset of the record that has the given number of user records before it in a range.
func kafkaOffset(t *catalog.Topic, in ident.RangeID, users int64) int64 {
	if cr, ok := t.Range(in); ok {
		return int64(cr.KafkaOffset(uint64(users)))
	}
	return users
}
