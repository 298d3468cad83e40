package client

import (
	"bytes"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/status"
)

// partialBatchWindow is the number of batches in flight at which the producer holds back a batch that is not
// full. With one batch being synced and one queued, the broker's disk never idles. Further batches would only
// wait at the broker, so it is better to keep filling them in the client. That does not apply to a key range
// without a batch in flight, whose leader is idle.
const partialBatchWindow = 2

// maxDefaultInFlight limits the batches in flight of a producer without [ProducerMaxInFlight].
const maxDefaultInFlight = 64

// run is the producer's sender goroutine. It sends batches until the producer is closed, and then fails the
// remaining ones. A second goroutine runs the callbacks.
//
// Send appends each record to the open batch of its lane, with one lane per key range. The sender picks the
// next batch (see due), seals it, fills in its sequence fields and passes it to the connection, with up to
// inFlightLimit batches pipelined. The connection's reader then marks each batch as done or as needing a retry.
//
// After a transient rejection or a connection failure, the sender stops sending until no batch is in flight. It
// then backs off, reconnects if necessary, and resends the failed batches in their original order before any
// new one. Draining the pipeline costs throughput during failures, but keeps retries ordered. A batch whose key
// range has been split in the meantime is divided first.
func (p *Producer) run() {
	completed := make(chan struct{})
	stopped := make(chan struct{})
	go func() {
		defer close(completed)
		p.complete(stopped)
	}()
	var cn *conn
	for p.ctx.Err() == nil && p.wait(p.due) {
		if cn == nil || cn.broken() || p.hasRetries() {
			// Drain the pipeline first, so that retries go out before new batches, and no batch is still on
			// a connection that has failed.
			if !p.wait(p.drained) {
				break
			}
			var err error
			cn, err = p.resume()
			if p.ctx.Err() != nil {
				break
			}
			if err != nil {
				p.failQueued(err)
				continue
			}
		}
		p.send(cn)
	}
	p.end()
	close(stopped)
	<-completed
	close(p.done)
}

// resume returns a connection to continue on, after a backoff if the broker rejected a batch. While it waits,
// it fails batches whose outcome has been unknown for retryTime.
//
// The outage is measured from the last response rather than the last connection. Otherwise, connections that
// fail immediately would defeat the reconnect timeout.
func (p *Producer) resume() (cn *conn, err error) {
	for {
		p.mu.Lock()
		refusal := p.prepareRetries()
		retry := p.retry
		ctx, cancel := p.retryContext()
		p.mu.Unlock()
		p.c.throttle.note(refusal)
		if refusal != nil && !retry.wait(ctx, refusal, p.c.cfg.reconnectTimeout) {
			err = refusal
		} else {
			cn, err = p.c.link.get(ctx, &retry)
		}
		late := err != nil && ctx.Err() != nil && p.ctx.Err() == nil
		cancel()
		if err == nil {
			err = p.ensureSession(withLongRunning(p.ctx, 0))
		}
		if err != nil && !late {
			retry.reset() // later records start with a fresh timeout
		}
		p.mu.Lock()
		p.retry = retry
		p.mu.Unlock()
		if !late {
			return cn, err
		}
	}
}

// wait blocks until ready returns true, sealing queued batches in the meantime. It returns false if the
// producer is closed. ready is called with p.mu held, and may return a delay after which to call it again.
func (p *Producer) wait(ready func() (bool, time.Duration)) bool {
	for {
		p.mu.Lock()
		ok, after := ready()
		p.mu.Unlock()
		if ok {
			return true
		}
		if p.sealAhead() {
			continue
		}
		var timeout <-chan time.Time
		if after > 0 {
			timeout = time.After(after)
		}
		select {
		case <-p.wake:
		case <-timeout:
		case <-p.ctx.Done():
			return false
		}
	}
}

// due reports whether a batch can be sent now. If a batch is lingering, it also returns the time left.
func (p *Producer) due() (bool, time.Duration) {
	switch {
	case p.needsRetry:
		return true, 0
	case p.inFlight >= p.inFlightLimit():
		return false, 0
	case p.inFlight < len(p.pending) && p.nextRetry() != nil:
		return true, 0
	case len(p.ready) > 0:
		return p.routingAllows(p.ready[0]), 0
	}
	_, k := p.oldest()
	switch {
	case k == nil || !p.routingAllows(k):
		return false, 0
	case p.flushTo >= k.first:
		return true, 0
	case p.inFlight >= partialBatchWindow && p.isBusy(k.keyRange):
		return false, 0
	case p.cfg.linger == 0:
		return true, 0
	}
	left := p.cfg.linger - time.Since(k.since)
	return left <= 0, left
}

// inFlightLimit returns the maximum number of batches in flight. By default each further key range adds one.
func (p *Producer) inFlightLimit() int {
	if p.cfg.fixedInFlight {
		return p.cfg.maxInFlight
	}
	return min(p.cfg.maxInFlight+len(p.lanes)-1, maxDefaultInFlight)
}

// isBusy reports whether a batch in flight overlaps the key range.
func (p *Producer) isBusy(keys keyspace.KeyRange) bool {
	return slices.ContainsFunc(p.pending, func(o *producerBatch) bool {
		_, overlap := o.keyRange.Intersect(keys)
		return overlap && o.state == batchInFlight
	})
}

// drained reports whether no batch is in flight.
func (p *Producer) drained() (bool, time.Duration) { return p.inFlight == 0, 0 }

// nextRetry returns the first batch that must be resent, or nil.
func (p *Producer) nextRetry() *producerBatch {
	for _, k := range p.pending {
		if k.state == batchRetrying {
			return k
		}
	}
	return nil
}

// send sends the next batch, if there still is one, on a route or on the main connection.
func (p *Producer) send(main *conn) {
	k := p.launch()
	if k == nil {
		return
	}
	cn := p.c.router.pick(main, destination{wire.LeaderOf(p.topic.Topic), k.keyRange.First})
	if !p.wait(func() (bool, time.Duration) { return p.assign(k, cn), 0 }) {
		k.fail(p.unsentError())
		return
	}
	err := p.finish(k)
	if err == nil {
		err = cn.require(k.needs)
	}
	if err != nil {
		p.completeBatch(k, err)
		return
	}
	p.topic.Bands, p.topic.WantIds = uint32(k.keyRanges), len(k.ids) > 0
	p.topic.EarlierPartitioner, p.topic.Generation, p.topic.KeepGeneration = k.earlierPartitioner, k.generation, k.keepGeneration
	_, err = cn.start(p.ctx, wire.TypeProduceRequest, p.topic, k.payload, k)
	if err == nil {
		return
	}
	if p.ctx.Err() != nil {
		err = p.unsentError()
	}
	k.fail(err)
}

// assign chooses cn for batch k, and returns false if k must first wait for a batch of the same keys on another connection.
// k could overtake that batch. The broker would detect this and reject k, but the retry would stop all key ranges. The caller
// must hold p.mu.
func (p *Producer) assign(k *producerBatch, cn *conn) bool {
	for _, o := range p.pending {
		if o == k || o.state != batchInFlight || o.conn == cn {
			continue
		}
		if _, overlap := o.keyRange.Intersect(k.keyRange); overlap {
			return false
		}
	}
	if k.conn = cn; !slices.Contains(p.conns, cn) {
		before := len(p.conns)
		p.conns = slices.DeleteFunc(p.conns, (*conn).broken)
		p.disconnected = p.disconnected || len(p.conns) < before
		p.conns = append(p.conns, cn)
	}
	return true
}

// seal encodes a closed batch and releases its builder. It returns false if the batch was already sealed.
func (p *Producer) seal(k *producerBatch) bool {
	if k.builder == nil {
		return false
	}
	k.payload = k.builder.Finish()
	p.mu.Lock()
	p.releaseBuilder(k)
	p.mu.Unlock()
	return true
}

// finish encodes batch k for sending. If k is already encoded, it only updates the producer ID and sequence
// fields in the payload.
func (p *Producer) finish(k *producerBatch) (err error) {
	if k.sent {
		k.payload = bytes.Clone(k.payload) // a failed connection may still be reading the old payload
	}
	if !p.seal(k) {
		err = k.fields.Rewrite(k.payload)
	}
	k.sent = true
	return asStatus(status.Internal, err)
}

// sealAhead encodes one of the batches that wait to be sent, and reports whether there was one. Encoding early
// frees batch builders for reuse, so they stay in the CPU cache however much is buffered.
func (p *Producer) sealAhead() bool {
	p.mu.Lock()
	i := slices.IndexFunc(p.ready, func(k *producerBatch) bool { return k.builder != nil })
	var k *producerBatch
	if i >= 0 {
		k = p.ready[i]
	}
	p.mu.Unlock()
	if k == nil {
		return false
	}
	p.seal(k)
	return true
}

// launch selects the next batch to send and marks it as in flight. It returns nil if there is none.
func (p *Producer) launch() *producerBatch {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.needsRetry {
		// A batch failed in the meantime and must be resent before any new one.
		return nil
	}
	k := p.nextRetry()
	if k == nil {
		if len(p.ready) == 0 {
			if lane, k := p.oldest(); k != nil {
				p.closeLane(lane)
			}
		}
		if len(p.ready) == 0 {
			return nil
		}
		k = p.ready[0]
		p.ready[0] = nil
		p.ready = p.ready[1:]
		p.pending = append(p.pending, k)
	}
	if p.straddles(k) {
		k = p.divide(k)
	}
	p.setProducerFields(k)
	p.chooseGeneration(k)
	k.state, k.rejection, k.keyRanges = batchInFlight, nil, len(p.lanes)
	if k.tried = time.Now(); k.ambiguousSince.IsZero() {
		k.partitioner = p.partitioner
	} else {
		k.earlierPartitioner = k.partitioner
	}
	p.inFlight++
	return k
}
