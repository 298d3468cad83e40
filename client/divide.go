package client

import (
	"slices"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/producers"
)

// straddles reports whether batch k covers more than one of the topic's current key ranges, so that it must be
// divided before it is sent.
func (p *Producer) straddles(k *producerBatch) bool {
	return len(p.boundaries) > 0 && p.laneAt(k.keyRange.First) != p.laneAt(k.keyRange.Last)
}

// divide splits the pending batch k into one batch for each of the topic's current key ranges, and returns the
// first. The new batches replace k in p.pending. They start in the state batchRetrying, so they are sent before
// any batch of newer records. The caller must hold p.mu.
func (p *Producer) divide(k *producerBatch) *producerBatch {
	if k.builder != nil {
		k.payload = k.builder.Finish()
		p.releaseBuilder(k)
	}
	var r batch.Reader
	if err := r.Reset(k.payload); err != nil {
		panic("client: decode batch for splitting: " + err.Error())
	}
	var parts []*producerBatch
	byLane := map[int]*producerBatch{}
	homes := make([]*producerBatch, 0, k.records)
	as := batch.Producer{ID: p.id, Session: p.session, KeyRange: keyspace.Full()}
	for r.Next() {
		v := r.Record()
		lane := p.laneAt(producers.RecordOf(&as, v).Position)
		part := byLane[lane]
		if part == nil {
			part = p.partOf(k, lane, v.Sequence)
			byLane[lane] = part
			parts = append(parts, part)
		}
		if err := part.builder.AddView(v); err != nil {
			panic("client: copy record into split batch: " + err.Error())
		}
		part.adoptRecord(k, len(homes), v.Sequence)
		homes = append(homes, part)
	}
	left := k.bytes
	for _, part := range parts {
		part.payload, part.builder = part.builder.Finish(), nil
		part.bytes = k.bytes * part.records / k.records
		left -= part.bytes
	}
	parts[0].bytes += left
	p.reorder(k, homes)
	i := slices.Index(p.pending, k)
	p.pending = slices.Replace(p.pending, i, i+1, parts...)
	return parts[0]
}

// partOf returns an empty batch that will receive those records of batch k that belong to one key range. The
// lane parameter is the index of that key range.
func (p *Producer) partOf(k *producerBatch, lane int, first uint64) *producerBatch {
	part := &producerBatch{p: p, routingEpoch: k.routingEpoch, state: batchRetrying, first: first, since: k.since, ambiguousSince: k.ambiguousSince, needs: k.needs}
	part.partitioner, part.generation = k.partitioner, k.generation
	part.keyRange, _ = p.keyRangeOf(lane).Intersect(k.keyRange)
	part.builder = batch.NewBuilder(p.cfg.batchOptions(&part.fields))
	return part
}

// adoptRecord accounts for a record that moves into k when a larger batch is split. i is the record's index in
// the larger batch. It updates k's record count and last sequence number, and copies the record's callback.
func (k *producerBatch) adoptRecord(whole *producerBatch, i int, sequence uint64) {
	k.last = sequence
	if i < len(whole.dones) && whole.dones[i] != nil {
		for len(k.dones) < k.records {
			k.dones = append(k.dones, nil)
		}
		k.dones = append(k.dones, whole.dones[i])
	}
	if i < len(whole.ids) && whole.ids[i] != nil {
		k.wantID(k.records, whole.ids[i])
	}
	k.records++
}

// reorder updates the producer's list of records in Send order after batch k was split by key range, so that
// callbacks still run in that order. homes[i] is the new batch that holds k's record i.
func (p *Producer) reorder(k *producerBatch, homes []*producerBatch) {
	order := make([]span, 0, len(p.order)+len(homes))
	for _, s := range p.order {
		if s.k != k {
			order = append(order, s)
			continue
		}
		for _, part := range homes[:s.n] {
			if n := len(order); n > 0 && order[n-1].k == part {
				order[n-1].n++
			} else {
				order = append(order, span{part, 1})
			}
		}
		homes = homes[s.n:]
	}
	p.order = order
}
