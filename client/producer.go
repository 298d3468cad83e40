package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/record"
)

// Producer writes records to one topic asynchronously, in batches. Records with the same key are stored in Send
// order. Create one with [Client.NewProducer]. It is safe for concurrent use.
//
// Without [ProducerLinger], records wait only for the requests already in flight and go out together in the next batch.
// A single record therefore has low latency, while heavy traffic produces large batches.
//
// A Producer is idempotent. It retries unacknowledged batches and the broker deduplicates them by sequence
// number, across broker restarts, splits and merges. This covers only the retries of one Producer. Records sent
// again by another Producer, or after the program restarts, count as new.
//
// During an outage, records are buffered up to [ProducerMaxBuffered], and then Send blocks. A batch that was sent and
// remains unacknowledged for an hour fails with [status.Unknown], and may have been written.
//
// When a batch fails, its callbacks receive the error and the producer continues with later batches.
// [Producer.Flush] and [Producer.Close] also report the number of failed records.
type Producer struct {
	c     *Client
	topic *quirev1.ProduceRequest
	cfg   producerConfig
	err   error // set if an option is invalid

	// id and session identify the producer in every batch, for deduplication. The sender goroutine sets them
	// before the first batch.
	id      batch.ProducerID
	session uint64

	// ctx is canceled when the client or the producer is closed.
	ctx    context.Context
	cancel context.CancelCauseFunc // the cause is nil for a normal close
	done   chan struct{}           // closed when the producer's goroutines have exited

	// wake is a channel that wakes the goroutine that sends batches. wakeCompleter wakes the goroutine that
	// runs callbacks.
	wake          chan struct{}
	wakeCompleter chan struct{}

	mu sync.Mutex
	// Each of the topic's key ranges is called a lane, and the producer fills one batch per lane. A batch moves
	// from lanes to ready to pending. Batches of the same lane stay in Send order throughout.
	//
	// lanes holds the open batch of each lane, or nil. boundaries holds the keyspace position at which each
	// lane starts, except for lane 0. ready holds closed batches that have not been sent. pending holds batches
	// that were sent at least once and whose callbacks have not finished. inFlight counts the pending batches
	// that await a response.
	lanes        []*producerBatch
	boundaries   []ident.Position
	routingEpoch int // incremented when the boundaries change
	// partitioner is from the last response of a topic with partitions.
	partitioner string
	// generation is from the last rejection that named one.
	generation knownGeneration
	// batchBytes is the size at which a batch is full. It is chosen so that all batches still being filled take
	// at most half of the producer's buffer. Full batches can then queue while others are in flight.
	batchBytes int
	ready      []*producerBatch
	pending    []*producerBatch
	inFlight   int
	// order lists the records whose callbacks have not run yet, in Send order, as runs of consecutive records
	// in the same batch.
	order []span
	// needsRetry is set when a pending batch must be resent.
	needsRetry bool
	// builders is the number of batch builders (encoding buffers) allocated, and spares holds the unused ones.
	builders int
	spares   []*batch.Builder

	// accepted counts the records that Send has accepted, and completed those that have finished. flushTo is
	// the last record that a Flush has waited for; records up to it are sent without lingering.
	accepted, completed, flushTo uint64
	// conns lists the open connections that have carried batches. disconnected is set once one has been dropped from the list.
	conns        []*conn
	disconnected bool
	// refused is set if the most recently finished batch failed because the client may not access the topic.
	refused  bool
	buffered int
	retry    retryState
	closing  bool
	ended    bool // the sender has exited and failed all remaining records
	// progress is closed when records complete or the producer closes. It is nil if no goroutine is waiting.
	progress chan struct{}
	// failed is the number of records that failed since the last Flush, and first is the first error.
	failed uint64
	first  error
}

// NewProducer returns a producer for topic. Call [Producer.Close] to flush it and release its resources;
// closing the client aborts it instead. An invalid option is reported by Send.
func (c *Client) NewProducer(topic string, opts ...ProducerOption) *Producer {
	p := &Producer{
		c:             c,
		topic:         &quirev1.ProduceRequest{Topic: topic},
		done:          make(chan struct{}),
		wake:          make(chan struct{}, 1),
		wakeCompleter: make(chan struct{}, 1),
	}
	p.cfg, p.err = newProducerConfig(opts)
	p.ctx, p.cancel = context.WithCancelCause(c.ctx)
	p.setLanes(1)
	if p.err != nil || !c.tasks.Go(p.run) {
		p.cancel(nil)
		p.ended = true
		close(p.done)
	}
	return p
}

// Send copies rec into the producer's buffer and returns without waiting for the write. If the buffer has
// reached [ProducerMaxBuffered], Send blocks until there is space or ctx is done. If rec.Time is zero, the current time
// is used.
//
// An error means that the record was not accepted and done will not be called. This happens if the record
// exceeds a limit, ctx is done while the buffer is full, or the producer is closed.
//
// If done is non-nil, it is called exactly once with the result, which is nil if the record was stored.
// Callbacks run sequentially, in Send order, on one of the producer's goroutines. They should return quickly,
// and must not call Send, Flush or Close on the same producer, or Close on its client.
func (p *Producer) Send(ctx context.Context, rec record.Record, done func(error)) error {
	return p.accept(ctx, &rec, done, nil, feature.Initial)
}

// SendWithID is like [Producer.Send], but also passes the record's ID to done; see [Client.ProduceIDs].
func (p *Producer) SendWithID(ctx context.Context, rec record.Record, done func(id string, err error)) error {
	if done == nil {
		return p.Send(ctx, rec, nil)
	}
	res := new(ProduceResult)
	return p.accept(ctx, &rec, func(err error) { done(res.ID, err) }, res, feature.AppendIDs)
}

// accept buffers a record. If res is not nil, the record's result is stored there before done is called, which needs the given
// feature.
func (p *Producer) accept(ctx context.Context, rec *record.Record, done func(error), res *ProduceResult, needs feature.Feature) error {
	if rec.Time.IsZero() {
		rec.Time = time.Now()
	}
	size := sizeOf(rec)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closing || p.ended || p.buffered+size > p.cfg.maxBuffered {
		if err := p.waitForSpace(ctx, size); err != nil {
			return err
		}
	}
	err := p.add(rec, size, done)
	if err == nil && res != nil {
		k := p.order[len(p.order)-1].k
		k.wantID(k.records-1, res)
		k.needs = max(k.needs, needs)
		k.bytes, p.buffered = k.bytes+idSize, p.buffered+idSize
	}
	return err
}

// span is a run of n consecutive records in the same batch.
type span struct {
	k *producerBatch
	n int
}

// laneOf returns the lane of a record with the given sequence number. A lane is the index of one of the topic's
// key ranges; the producer fills one batch per lane.
func (p *Producer) laneOf(rec *record.Record, sequence uint64) int {
	if len(p.boundaries) == 0 {
		return 0
	}
	return p.laneAt(p.positionOf(rec, sequence))
}

func (p *Producer) laneAt(at ident.Position) int {
	lane, begins := slices.BinarySearch(p.boundaries, at)
	if begins {
		lane++
	}
	return lane
}

// setBoundaries adopts the key range boundaries reported by the broker. It closes the open batches, so that
// they are sent before any later record. The caller must hold p.mu.
func (p *Producer) setBoundaries(cuts []uint64) {
	if len(cuts) == 0 {
		return
	}
	if slices.EqualFunc(p.boundaries, cuts, func(a ident.Position, b uint64) bool { return uint64(a) == b }) {
		return
	}
	p.closeAllLanes()
	p.boundaries = p.boundaries[:0]
	for _, c := range cuts {
		// The broker reports a topic with a single key range as one boundary at 0, which divides nothing.
		if c > 0 {
			p.boundaries = append(p.boundaries, ident.Position(c))
		}
	}
	p.setLanes(len(p.boundaries) + 1)
	p.routingEpoch++
}

// shrink lowers the batch size to the broker's hint. Zero means no hint. The caller must hold p.mu.
func (p *Producer) shrink(bytes int) {
	if bytes > 0 {
		p.cfg.batchBytes, p.batchBytes = min(p.cfg.batchBytes, bytes), min(p.batchBytes, bytes)
	}
}

// setLanes resets the producer to n key ranges without open batches, and recomputes the batch size.
func (p *Producer) setLanes(n int) {
	p.lanes = make([]*producerBatch, n)
	p.batchBytes = min(p.cfg.batchBytes, max(p.cfg.maxBuffered/(2*n), 1))
}

// oldest returns the open batch with the oldest record, or nil.
func (p *Producer) oldest() (lane int, k *producerBatch) {
	for i, other := range p.lanes {
		if other != nil && (k == nil || other.first < k.first) {
			lane, k = i, other
		}
	}
	return lane, k
}

// add appends a record of roughly size bytes to the open batch for its key range, starting a new batch if
// necessary.
func (p *Producer) add(rec *record.Record, size int, done func(error)) error {
	sequence := p.accepted + 1
	lane := p.laneOf(rec, sequence)
	k := p.lanes[lane]
	if k != nil && !k.fits(size) {
		p.closeLane(lane)
		k = nil
	}
	before, err := 0, batch.ErrFull
	if k != nil {
		before = k.builder.Size()
		if err = k.builder.AddSequenced(rec, sequence); errors.Is(err, batch.ErrFull) {
			p.closeLane(lane)
		}
	}
	if errors.Is(err, batch.ErrFull) {
		k = p.newBatch(lane)
		before = k.builder.Size()
		if err = k.builder.AddSequenced(rec, sequence); err != nil {
			p.releaseBuilder(k)
		} else {
			p.lanes[lane] = k
		}
	}
	if err != nil {
		return recordError(0, 1, err)
	}
	p.trackRecord(k, k.builder.Size()-before, done)
	if len(rec.Headers) > 0 && k.needs == feature.Initial {
		k.needs = featureOfRecords([]record.Record{*rec})
	}
	if !k.fits(1) {
		p.closeLane(lane)
	}
	return nil
}

// trackRecord counts a record that was added to batch k, and remembers its callback and its position in Send
// order.
func (p *Producer) trackRecord(k *producerBatch, bytes int, done func(error)) {
	k.records++
	p.accepted++
	if n := len(p.order); n > 0 && p.order[n-1].k == k {
		p.order[n-1].n++
	} else {
		p.order = append(p.order, span{k, 1})
		bytes += spanSize
	}
	if done != nil {
		for len(k.dones) < k.records-1 {
			k.dones = append(k.dones, nil)
		}
		k.dones = append(k.dones, done)
		bytes += doneSize
	}
	k.bytes += bytes
	k.last = p.accepted
	p.buffered += bytes
	if k.records == 1 {
		k.first = p.accepted
		if p.cfg.linger > 0 {
			k.since = time.Now()
		}
		signal(p.wake)
	}
}

// spanSize is the number of bytes counted against the producer's buffer limit for tracking one run of
// consecutive records in the same batch.
const spanSize = 16

// doneSize is the number of bytes counted against the producer's buffer limit for each record's callback.
const doneSize = 16

// idSize is the number of bytes counted against the producer's buffer limit for a record's ID and its second callback.
const idSize = 96

// sizeOf estimates the buffer space that rec needs.
func sizeOf(rec *record.Record) int {
	n := 16 + len(rec.Key) + len(rec.Value) + doneSize
	for i := range rec.Headers {
		n += 4 + len(rec.Headers[i].Key) + len(rec.Headers[i].Value)
	}
	return n
}

// closeLane moves the batch being filled for one key range to the queue of batches to send. If the sender
// goroutine has fallen behind on encoding batches, the batch is encoded here. That limits the number of batch
// builders (see maxBuilders), which keeps them in the CPU cache and stores queued batches at their exact size.
// The caller must hold p.mu.
func (p *Producer) closeLane(lane int) {
	k := p.lanes[lane]
	p.lanes[lane] = nil
	if len(p.spares) == 0 && p.builders >= maxBuilders+len(p.lanes)-1 {
		k.payload = k.builder.Finish()
		p.releaseBuilder(k)
	}
	p.ready = append(p.ready, k)
	signal(p.wake)
}

// closeAllLanes moves every batch that is still being filled to the queue of batches to send, oldest first. The
// caller must hold p.mu.
func (p *Producer) closeAllLanes() {
	for {
		lane, k := p.oldest()
		if k == nil {
			return
		}
		p.closeLane(lane)
	}
}

// maxBuilders is the maximum number of batch builders for a topic with one key range: one that Send is filling,
// one that the sender goroutine is encoding, and two spares so that neither waits for the other. Each further
// key range adds one.
const maxBuilders = 4

func (p *Producer) newBatch(lane int) *producerBatch {
	k := &producerBatch{p: p, routingEpoch: p.routingEpoch, keyRange: p.keyRangeOf(lane)}
	if n := len(p.spares); n > 0 {
		k.builder, p.spares = p.spares[n-1], p.spares[:n-1]
	} else {
		k.builder = new(batch.Builder)
		p.builders++
	}
	k.builder.Reset(p.cfg.batchOptions(&k.fields))
	return k
}

// releaseBuilder returns k's builder to the free list. The caller must hold p.mu.
func (p *Producer) releaseBuilder(k *producerBatch) {
	k.builder.Reset(batch.Options{}) // drop the builder's reference to k
	p.spares = append(p.spares, k.builder)
	k.builder = nil
}

// waitForSpace blocks until the buffer has space for size more bytes. The caller must hold p.mu, which is
// released while waiting.
func (p *Producer) waitForSpace(ctx context.Context, size int) error {
	for {
		switch {
		case p.err != nil:
			return p.err
		case p.closing || p.ended || p.ctx.Err() != nil:
			return closedError("producer")
		case p.buffered == 0 || p.buffered+size <= p.cfg.maxBuffered:
			return nil
		}
		moved := p.progressChan()
		p.mu.Unlock()
		select {
		case <-moved:
		case <-ctx.Done():
		}
		p.mu.Lock()
		if ctx.Err() != nil {
			return contextError(ctx, fmt.Sprintf("waiting for space in the producer's buffer of %d bytes; "+
				"the record was not accepted", p.cfg.maxBuffered))
		}
	}
}

// progressChan returns a channel that is closed when records complete or the producer closes. The caller must
// hold p.mu.
func (p *Producer) progressChan() <-chan struct{} {
	if p.progress == nil {
		p.progress = make(chan struct{})
	}
	return p.progress
}

// wakeWaiters closes the channel returned by progressChan. The caller must hold p.mu.
func (p *Producer) wakeWaiters() {
	if p.progress != nil {
		close(p.progress)
		p.progress = nil
	}
}

// signal does a non-blocking send on a channel of capacity one.
func signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
