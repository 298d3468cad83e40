package client

import (
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/status"
)

// scheduleRetry marks k for resending after a transient rejection or a connection failure. This is safe because
// the broker deduplicates. The batch keeps its position in p.pending. scheduleRetry returns false if a retry
// cannot help.
func (p *Producer) scheduleRetry(k *producerBatch, err error) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	broken, is := asBroken(err)
	switch {
	case k.state != batchInFlight || p.ctx.Err() != nil:
		return false
	case !is && !isTransient(err), is && isPermanent(broken.cause):
		return false
	case !is:
		k.rejection = err
	}
	if isAmbiguous(err) && k.ambiguousSince.IsZero() {
		k.ambiguousSince = k.tried
	}
	var moved *movedError
	if errors.As(err, &moved) {
		p.setBoundaries(moved.cuts)
		if moved.generation > 0 {
			p.generation = knownGeneration{moved.generation, k.tried}
		}
	}
	k.state, p.needsRetry = batchRetrying, true
	p.inFlight--
	signal(p.wake)
	return true
}

// retryTime is how long a write with an unknown outcome is retried. It is shorter than the time for which
// brokers keep deduplication state.
const retryTime = time.Hour

// hasRetries reports whether any batch has failed and needs to be resent.
func (p *Producer) hasRetries() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.needsRetry
}

// prepareRetries is called when no batch is in flight. It fails batches whose outcome has been unknown for
// retryTime, and returns the first rejection among the rest, if any. The caller must hold p.mu.
func (p *Producer) prepareRetries() (refusal error) {
	p.needsRetry = false
	for _, k := range p.pending {
		switch {
		case k.state != batchRetrying:
		case !k.ambiguousSince.IsZero() && time.Since(k.ambiguousSince) >= retryTime:
			k.setResult(status.New(status.Unknown, "request was sent but got no response for %v", retryTime))
			signal(p.wakeCompleter)
		case refusal == nil && k.rejection != nil:
			refusal = k.rejection
			if isUnavailable(refusal) {
				p.retry.waited += min(time.Since(k.tried), maxBrokerWait) // time spent at the broker counts against the timeout
			}
		}
	}
	return refusal
}

// retryContext returns a context that expires when the oldest batch with an unknown outcome has been retried
// for retryTime. The caller must hold p.mu.
func (p *Producer) retryContext() (context.Context, context.CancelFunc) {
	var first time.Time
	for _, k := range p.pending {
		if k.state == batchRetrying && !k.ambiguousSince.IsZero() && (first.IsZero() || k.ambiguousSince.Before(first)) {
			first = k.ambiguousSince
		}
	}
	if first.IsZero() {
		return context.WithCancel(p.ctx)
	}
	return context.WithDeadline(p.ctx, first.Add(retryTime))
}

// completeBatch records the result of a batch and wakes the producer's goroutines. Only the first result
// counts.
func (p *Producer) completeBatch(k *producerBatch, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch k.state {
	case batchDone:
		return
	case batchInFlight:
		p.inFlight--
	}
	if k.setResult(err); err == nil {
		p.confirmGeneration(k)
	}
	if status.CodeOf(k.err) != status.Unknown {
		p.retry.reset()
	}
	signal(p.wake)
	signal(p.wakeCompleter)
}

// failQueued fails all batches that are not in flight.
func (p *Producer) failQueued(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closeAllLanes()
	for _, k := range p.pending {
		if k.state == batchRetrying {
			k.setResult(err)
		}
	}
	for _, k := range p.ready {
		if k.builder != nil {
			p.releaseBuilder(k)
		}
		k.setResult(err)
		p.pending = append(p.pending, k)
	}
	p.ready = nil
	signal(p.wakeCompleter)
}

// end stops accepting records and fails all remaining batches.
func (p *Producer) end() {
	p.mu.Lock()
	p.ended = true
	p.wakeWaiters()
	for _, k := range p.pending {
		if k.state == batchInFlight {
			k.setResult(unknown("request was sent but got no response", closedError("producer")))
		}
	}
	p.inFlight = 0
	p.mu.Unlock()
	p.failQueued(p.unsentError())
}
