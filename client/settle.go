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
func (p *Producer) ground(k *pack, err error) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	broken, is := asBroken(err)
	switch {
	case k.state != flying || p.ctx.Err() != nil:
		return false
	case !is && !passing(err), is && final(broken.cause):
		return false
	case !is:
		k.refusal = err
	}
	if doubtful(err) && k.unknown.IsZero() {
		k.unknown = k.tried
	}
	var moved *movedError
	if errors.As(err, &moved) {
		p.learn(moved.cuts)
	}
	k.state, p.returned = grounded, true
	p.flying--
	signal(p.wake)
	return true
}

// retryTime is how long a write with an unknown outcome is retried. It is shorter than the time for which
// brokers keep deduplication state.
const retryTime = time.Hour

// hasRetries reports whether a batch has failed since the last prepareRetries.
func (p *Producer) regrouping() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.returned
}

// prepareRetries is called when no batch is in flight. It fails batches whose outcome has been unknown for
// retryTime, and returns the first rejection among the rest, if any. The caller must hold p.mu.
func (p *Producer) regroup() (refusal error) {
	p.returned = false
	for _, k := range p.pending {
		switch {
		case k.state != grounded:
		case !k.unknown.IsZero() && time.Since(k.unknown) >= retryTime:
			k.settle(status.New(status.Unknown, "no answer for %v to a request that was sent", retryTime))
			signal(p.settledAny)
		case refusal == nil && k.refusal != nil:
			refusal = k.refusal
			if away(refusal) {
				p.patience.waited += min(time.Since(k.tried), longestRefusal) // time spent at the broker counts against the timeout
			}
		}
	}
	return refusal
}

// retryContext returns a context that expires when the oldest ambiguous batch reaches retryTime. The caller
// must hold p.mu.
func (p *Producer) untilUnknown() (context.Context, context.CancelFunc) {
	var first time.Time
	for _, k := range p.pending {
		if k.state == grounded && !k.unknown.IsZero() && (first.IsZero() || k.unknown.Before(first)) {
			first = k.unknown
		}
	}
	if first.IsZero() {
		return context.WithCancel(p.ctx)
	}
	return context.WithDeadline(p.ctx, first.Add(retryTime))
}

// completeBatch records the result of a batch and wakes the producer's goroutines. Only the first result
// counts.
func (p *Producer) settle(k *pack, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch k.state {
	case settled:
		return
	case flying:
		p.flying--
	}
	k.settle(err)
	if status.CodeOf(k.err) != status.Unknown {
		p.patience.calm()
	}
	signal(p.wake)
	signal(p.settledAny)
}

// failQueued fails all batches that are not in flight.
func (p *Producer) giveUp(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.turnAll()
	for _, k := range p.pending {
		if k.state == grounded {
			k.settle(err)
		}
	}
	for _, k := range p.ready {
		if k.builder != nil {
			p.spare(k)
		}
		k.settle(err)
		p.pending = append(p.pending, k)
	}
	p.ready = nil
	signal(p.settledAny)
}

// end stops accepting records and fails all remaining batches.
func (p *Producer) end() {
	p.mu.Lock()
	p.ended = true
	p.wakeWaiters()
	for _, k := range p.pending {
		if k.state == flying {
			k.settle(unknown("no answer to a request that was sent", closedError("producer")))
		}
	}
	p.flying = 0
	p.mu.Unlock()
	p.giveUp(p.lost())
}
