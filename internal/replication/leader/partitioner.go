package leader

import (
	"encoding/binary"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/status"
)

// Clients divide their batches by the keys' hashes, which say nothing about the partitions if a topic uses one of Kafka's
// partitioners. Such a topic therefore looks like a single range to them, and the broker that receives a batch divides it, even
// if it is idempotent. Each part keeps its sequence numbers and gets the key range of its partition, which deduplicates it like
// any other batch.

// HasKafkaPartitioner reports whether keys are routed by one of Kafka's partitioners instead of by their hashes.
func (s *Routes) HasKafkaPartitioner() bool {
	return s.topic.Settings.Partitioner != catalog.PartitionerHash && len(s.ranges) > 1
}

// PositionOf returns the position at which a record with the given key is written.
func (s *Routes) PositionOf(key []byte) ident.Position {
	hash := keyspace.PositionOf(key)
	switch s.topic.Settings.Partitioner {
	case catalog.PartitionerMurmur2:
		return keyspace.Place(s.partitions[keyspace.Murmur2Partition(key, len(s.partitions))].KeyRange, hash)
	case catalog.PartitionerCRC32:
		return keyspace.Place(s.partitions[keyspace.CRC32Partition(key, len(s.partitions))].KeyRange, hash)
	default:
		return hash
	}
}

// SequencedPosition returns the position at which a record of an idempotent batch with the fields h is written.
func (s *Routes) SequencedPosition(h *batch.Producer, v *batch.View) ident.Position {
	if v.Key != nil {
		return s.PositionOf(v.Key)
	}
	return producers.RecordOf(h, v).Position
}

// PredatesPartitioner reports whether a is an idempotent batch that its producer has built for a range of hashes, before it
// learned that the topic has one of Kafka's partitioners.
func (s *Routes) PredatesPartitioner(a *Append) bool {
	return s.HasKafkaPartitioner() && a.Kind == AppendBatch && !a.assigned && a.sequenced != nil && a.sequenced.fields.KeyRange != keyspace.Full()
}

// Linker is producers.Predecessors.Link at the current time.
type Linker func(producers.Stream, *batch.Producer, []producers.PartEnd) (prevs []uint64, ok bool)

// sequencedPart is a part of an idempotent batch that is being built.
type sequencedPart struct {
	Part
	builder *batch.Builder
	// indexes holds the records' indexes in the whole batch, if their IDs are wanted.
	indexes []int
}

// Partition divides an idempotent batch by the topic's partitioner.
func (s *Routes) Partition(a *Append, link Linker) ([]Part, error) {
	if a.assigned {
		return s.reroute(a)
	}
	if a.partitions > 0 {
		s = s.among(s.partitions[:a.partitions])
	}
	whole := a.sequenced.fields
	if s.PredatesPartitioner(a) {
		whole = producerOfKeyRange(whole)
	}
	building, err := s.buildParts(a, &whole)
	if err != nil {
		return nil, InvalidBatch(err)
	}
	ends := make([]producers.PartEnd, len(building))
	for i, p := range building {
		ends[i] = producers.PartEnd{Partition: p.To, Sequence: p.sequenced.records[p.Records-1].Sequence}
	}
	stream := producers.Stream{
		Topic: s.topic.ID, Partitioner: uint8(s.topic.Settings.Partitioner), Partitions: len(s.ranges), Producer: whole.ID, Session: whole.Session,
	}
	prevs, ok := link(stream, &whole, ends)
	if !ok {
		return nil, status.New(status.OutOfOrder, "sequence %d has not passed this broker, and must be appended before %d", whole.Prev, whole.First)
	}
	for i, p := range building {
		p.sequenced.fields.Prev = prevs[i]
	}
	return finishParts(a, building), nil
}

// finishParts encodes the parts of a, which completes when all of them have.
func finishParts(a *Append, building []*sequencedPart) []Part {
	all, parts := newSplitCompletion(a, len(building)), make([]Part, len(building))
	for i, p := range building {
		p.Batch, p.Done = p.builder.Finish(), func(res Result, err error) { all.partDone(p.indexes, res, err) }
		producers.MarkDuplicates(p.messages)
		parts[i] = p.Part
	}
	return parts
}

// buildParts adds each record of a to the part for its partition.
func (s *Routes) buildParts(a *Append, whole *batch.Producer) (parts []*sequencedPart, _ error) {
	var r batch.Reader
	if err := r.Reset(a.Batch); err != nil {
		return nil, err
	}
	known := map[int]*sequencedPart{}
	for i := 0; r.Next(); i++ {
		v := r.Record()
		to := s.Find(s.SequencedPosition(whole, v))
		p := known[to]
		if p == nil {
			p = &sequencedPart{Part: Part{to, *a}}
			p.Span, p.Records, p.messages, p.sequenced = s.ranges[to].KeyRange, 0, nil, &sequenced{fields: *whole}
			p.sequenced.fields.First, p.sequenced.fields.KeyRange = v.Sequence, p.Span
			p.builder = batch.NewBuilder(batch.Options{Compression: r.Header().Compression, Producer: &p.sequenced.fields})
			p.AssignTo(p.Span)
			known[to], parts = p, append(parts, p)
		}
		if err := p.builder.AddView(v); err != nil {
			return nil, err
		}
		p.sequenced.records = append(p.sequenced.records, producers.RecordOf(&p.sequenced.fields, v))
		if p.noteRecord(v); a.reportsRecords() {
			p.indexes = append(p.indexes, i)
		}
	}
	return parts, r.Err()
}

// producerOfKeyRange returns the fields of a producer that sends only the batches that h's session has built for h.KeyRange.
//
// A floor applies only to its batch's key range. Under the original ID, a partition would take a record of a slower key range
// for a duplicate, because it is below the floor of a faster one.
func producerOfKeyRange(h batch.Producer) batch.Producer {
	b := h.ID[:]
	for _, n := range []uint64{h.Session, uint64(h.KeyRange.First), uint64(h.KeyRange.Last)} {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	h.ID, h.Session, h.KeyRange = producers.RandomID(xxh3.Hash128(b).Bytes()), 1, keyspace.Full()
	return h
}
