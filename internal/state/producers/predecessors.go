package producers

import (
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
)

const (
	// maxPredecessors limits the batches and parts that a Predecessors remembers, each of which takes less than 100 bytes.
	maxPredecessors = 1 << 16
	// maxStreamBatches limits the batches of one session, whose floor need not advance. It exceeds those in flight.
	maxStreamBatches = 256
	// predecessorLifetime is how long the batches of an idle producer are remembered.
	predecessorLifetime = time.Minute
)

// Predecessors keeps a producer's batches in order when a broker divides them among partitions. A batch names the last earlier
// record that may still arrive, but each part must name the last such record of its own partition. Predecessors finds that
// among the batches that the broker has divided before.
//
// Forgetting a batch is safe. Its successors are rejected until the producer has its outcome, and no longer names it. The zero
// value is ready to use. It is not safe for concurrent use.
type Predecessors struct {
	streams map[Stream]*dividedBatches
	size    int
}

// Stream identifies the batches of one producer session that are divided in the same way.
type Stream struct {
	Topic       ident.TopicID
	Partitioner uint8
	Partitions  int
	Producer    batch.ProducerID
	Session     uint64
}

// dividedBatches holds the batches of a stream that are above its floor, by their last sequence numbers.
type dividedBatches struct {
	byLast map[uint64]dividedBatch
	used   ident.Timestamp
}

type dividedBatch struct {
	prev uint64
	ends []PartEnd
}

// PartEnd is the last sequence number of a batch in one partition.
type PartEnd struct {
	Partition int
	Sequence  uint64
}

// Link returns the value of batch.Producer.Prev for each part of the batch with the fields h, and remembers the batch. It keeps
// ends. It returns false if it does not know all earlier batches that may still arrive.
func (p *Predecessors) Link(s Stream, h *batch.Producer, ends []PartEnd, now ident.Timestamp) (prevs []uint64, ok bool) {
	known := p.streams[s]
	if known == nil {
		known = &dividedBatches{byLast: map[uint64]dividedBatch{}}
	}
	latest := map[int]uint64{}
	for at := h.Prev; at > h.Floor; {
		b, found := known.byLast[at]
		if !found {
			return nil, false
		}
		for _, end := range b.ends {
			latest[end.Partition] = max(latest[end.Partition], end.Sequence)
		}
		at = b.prev
	}
	last := uint64(0)
	for _, end := range ends {
		prevs, last = append(prevs, max(h.Floor, latest[end.Partition])), max(last, end.Sequence)
	}
	if h.Prev < last { // otherwise the batch is malformed, and would be its own predecessor
		p.remember(s, known, h.Floor, last, dividedBatch{h.Prev, slices.Clip(ends)})
		known.used = now
	}
	return prevs, true
}

func (p *Predecessors) remember(s Stream, known *dividedBatches, floor, last uint64, b dividedBatch) {
	p.size -= known.size()
	maps.DeleteFunc(known.byLast, func(end uint64, _ dividedBatch) bool { return end <= floor })
	if len(known.byLast) == maxStreamBatches {
		clear(known.byLast)
	}
	known.byLast[last] = b
	if p.size += known.size(); p.size > maxPredecessors {
		*p = Predecessors{}
		return
	}
	if p.streams == nil {
		p.streams = map[Stream]*dividedBatches{}
	}
	p.streams[s] = known
}

func (d *dividedBatches) size() (n int) {
	for _, b := range d.byLast {
		n += 4 + len(b.ends) // the maps take as much as a few parts
	}
	return n
}

// Expire forgets the batches of idle producers.
func (p *Predecessors) Expire(now ident.Timestamp) {
	for s, known := range p.streams {
		if now.Sub(known.used).Abs() >= predecessorLifetime {
			p.size -= known.size()
			delete(p.streams, s)
		}
	}
	if len(p.streams) == 0 {
		p.streams = nil
	}
}
