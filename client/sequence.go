package client

import (
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// Idempotent production. A producer assigns sequence numbers to records in Send order. Each batch carries the
// producer ID, a session, its sequence numbers, and two values that refer to its key range:
//
//   - floor: every record up to this sequence has a final outcome, so the broker
//     can drop its deduplication state for them.
//   - prev: the last earlier record that may still arrive. The broker rejects the
//     batch until it has that record.
//
// The broker can therefore deduplicate retries and preserve order with several batches in flight. See
// "Producers (P)" in docs/internals/rules.md.

// randomProducerID returns an ID for an unnamed producer.
func randomProducerID() batch.ProducerID {
	var random [16]byte
	_, _ = rand.Read(random[:]) // never fails
	return producers.RandomID(random)
}

// Open fences the earlier producers with the same [ProducerName] at once, which otherwise happens when the first record
// is sent. A program that reads the topic to find out where to continue must call it first, so that no record of its
// predecessor can arrive after the read. Open must return before the first Send.
func (p *Producer) Open(ctx context.Context) error {
	if p.err != nil {
		return p.err
	}
	return p.ensureSession(ctx)
}

// ensureSession sets the producer's ID and session on first use. A named producer gets them from the broker.
func (p *Producer) ensureSession(ctx context.Context) error {
	if p.session > 0 {
		return nil
	}
	id, session := randomProducerID(), uint64(1)
	if p.cfg.name != "" {
		var err error
		if id, session, err = p.open(ctx); err != nil {
			return err
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.id, p.session = id, session
	return nil
}

// open starts a new session for a named producer.
func (p *Producer) open(ctx context.Context) (id batch.ProducerID, session uint64, err error) {
	var resp quirev1.OpenProducerResponse
	_, err = p.c.do(ctx, newCall(&quirev1.OpenProducerRequest{Topic: p.topic.Topic, Name: p.cfg.name}, &resp,
		"opening a producer"))
	if err != nil {
		return id, 0, err
	}
	if len(resp.Producer) != len(id) || resp.Session == 0 {
		return id, 0, status.New(status.ProtocolViolation, "broker sent an invalid producer ID or session")
	}
	return batch.ProducerID(resp.Producer), resp.Session, nil
}

// positionOf returns a record's position in the keyspace. It must agree with producers.RecordOf.
func (p *Producer) positionOf(rec *record.Record, sequence uint64) ident.Position {
	if rec.Key != nil {
		return keyspace.PositionOf(rec.Key)
	}
	if id, ok := producers.MessageIn(rec.Headers); ok {
		return id.Position()
	}
	return producers.KeylessPosition(p.id, p.session, sequence)
}

// keyRangeOf returns the bounds of the topic's key range with the given index.
func (p *Producer) keyRangeOf(lane int) keyspace.KeyRange {
	keyRange := keyspace.Full()
	if lane > 0 {
		keyRange.First = p.boundaries[lane-1]
	}
	if lane < len(p.boundaries) {
		keyRange.Last = p.boundaries[lane] - 1
	}
	return keyRange
}

// setProducerFields fills in the producer ID and the sequence fields, which the broker uses for deduplication
// and ordering, in a batch that is about to be sent.
func (p *Producer) setProducerFields(k *producerBatch) {
	k.fields = batch.Producer{ID: p.id, Session: p.session, First: k.first, KeyRange: k.keyRange}
	k.fields.Floor, k.fields.Prev = p.floorAndPrev(k)
}

// floorAndPrev computes two sequence numbers for the header of batch k. Only earlier batches whose key range
// overlaps k's are considered.
//
// floor is the producer's low watermark: every record up to it has succeeded or failed and will not be sent
// again, so the broker can drop its deduplication state for those records.
//
// prev is the highest sequence number before k that may still reach the broker, or floor if there is none. The
// broker rejects k until it has appended prev, which keeps the records in order. A batch that was reported as
// failed may still be in transit, so it counts towards prev until floor passes it.
func (p *Producer) floorAndPrev(k *producerBatch) (floor, prev uint64) {
	floor = k.first - 1
	for _, o := range p.pending {
		_, both := o.keyRange.Intersect(k.keyRange)
		switch {
		case !both || o.first >= k.first:
		case o.state != batchDone:
			floor = min(floor, o.first-1)
			prev = max(prev, o.last)
		case o.err != nil:
			prev = max(prev, o.last)
		}
	}
	// The sequence number of the preceding record (prev) must be below k's first one. After a batch has been
	// split by key range, the sequence numbers of the new batches interleave, so an earlier batch may end after
	// k starts.
	return floor, max(floor, min(prev, k.first-1))
}

// routingAllows reports whether k was built for the same key range boundaries as the unfinished batches.
// Batches built for old boundaries must finish first, so that all unfinished batches in a key range use the
// same boundaries.
func (p *Producer) routingAllows(k *producerBatch) bool {
	for _, o := range p.pending {
		if o.state != batchDone {
			return o.routingEpoch == k.routingEpoch
		}
	}
	return true
}

// isAccessRefused reports whether err says that the client may not write the topic, or cannot see it. A request to
// release deduplication state would then be refused too, and add a second entry to the audit log.
func isAccessRefused(err error) bool {
	return err != nil && (status.CodeOf(err) == status.NotPermitted || status.CodeOf(err) == status.TopicNotFound)
}

// farewellTimeout limits the best-effort requests that are sent during shutdown.
const farewellTimeout = time.Second

// releaseSession tells the broker to drop the deduplication state of a finished producer. Otherwise the state
// expires later.
//
// It is skipped if a connection that the producer has used is closed. A paused broker could still forward an old
// batch, and without the state that batch would be stored twice.
func (p *Producer) releaseSession(ctx context.Context) {
	if p.accepted == 0 || p.cfg.name != "" {
		// An unused producer has no deduplication state, and a named one needs its state for fencing.
		return
	}
	if p.refused {
		return
	}
	p.mu.Lock()
	conns, disconnected := slices.Clone(p.conns), p.disconnected
	p.mu.Unlock()
	if !disconnected {
		releaseProducer(ctx, conns, []string{p.topic.Topic}, p.id, p.session)
	}
}

// releaseProducer drops a producer's deduplication state on the given topics. conns must include every connection that has carried
// its batches. A broker keeps the state if it has forwarded a batch without learning the outcome, so with several brokers, all of
// them must first agree.
func releaseProducer(ctx context.Context, conns []*conn, topics []string, id batch.ProducerID, session uint64) {
	if len(topics) == 0 || slices.ContainsFunc(conns, func(cn *conn) bool { return cn.broken() || len(conns) > 1 && cn.node == "" }) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, farewellTimeout)
	defer cancel()
	send := func(topics []string, checkOnly bool) (ok bool) {
		var failed atomic.Bool
		var all sync.WaitGroup
		for _, cn := range conns {
			all.Go(func() {
				for _, topic := range topics {
					var res quirev1.CloseProducerResponse
					bye := newCall(&quirev1.CloseProducerRequest{Topic: topic, Producer: id[:], Session: session, CheckOnly: checkOnly}, &res,
						"closing a producer")
					if _, err := bye.roundTrip(ctx, cn); res.InDoubt || err != nil && status.CodeOf(err) != status.TopicNotFound {
						failed.Store(true)
						return
					}
				}
			})
		}
		all.Wait()
		return !failed.Load()
	}
	if len(conns) == 1 || send(topics[:1], true) { // a broker's doubt does not depend on the topic
		send(topics, false)
	}
}
