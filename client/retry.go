package client

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/status"
)

// retryState tracks how long an operation has waited for an available broker and how often it was rejected. The
// zero value is for long-running operations; see [withLongRunning].
type retryState struct {
	// tries is the maximum number of attempts of a single call while the broker is overloaded. It is 0 for
	// long-running operations, which are limited only by time.
	tries int
	// limit, if non-zero, further restricts the client's reconnect timeout.
	limit time.Duration

	waited     time.Duration
	rejections int
	// throttled is the time spent waiting because of quotas. It does not count against the reconnect timeout.
	throttled time.Duration
}

// reset clears the accumulated failures after a successful response.
func (p *retryState) reset() { *p = retryState{tries: p.tries, limit: p.limit} }

// longRunningKey is the context key for withLongRunning.
type longRunningKey struct{}

// withLongRunning marks requests made with the returned context as part of a long-running operation. They wait
// for a broker indefinitely, or for limit if it is non-zero.
func withLongRunning(ctx context.Context, limit time.Duration) context.Context {
	return context.WithValue(ctx, longRunningKey{}, limit)
}

// newRetryState returns the initial retry state for a request made with ctx.
func newRetryState(ctx context.Context) retryState {
	if limit, is := ctx.Value(longRunningKey{}).(time.Duration); is {
		return retryState{limit: limit}
	}
	return retryState{tries: maxRejectedTries}
}

// limitFor returns the total time that the operation with retry state p may wait for a broker, or 0 for no
// limit.
func (t reconnectTimeout) limitFor(p *retryState) time.Duration {
	d := t.call
	if p.tries == 0 {
		d = t.longRunning
	}
	if p.limit > 0 && (d == 0 || p.limit < d) {
		d = p.limit
	}
	return d
}

// maxRejectedTries limits the attempts of a single call, so that its caller learns quickly that the broker is
// overloaded. An unavailable broker gets the full reconnect timeout instead.
const maxRejectedTries = 5

// isTransient reports whether a rejection is likely to clear shortly.
func isTransient(err error) bool {
	if status.IsPermanent(err) {
		return false
	}
	return status.CodeOf(err) == status.Overloaded || isUnavailable(err) || canRetryNow(err) || status.RetryAfterOf(err) > 0
}

// isUnavailable reports whether err means that the broker could not serve the request at all. This is typical
// during a failover, when the broker may not know the request's outcome either.
func isUnavailable(err error) bool {
	code := status.CodeOf(err)
	return code == status.Unavailable || code == status.Unknown || code == status.NoQuorum
}

// canRetryNow reports whether a rejected batch is likely to succeed on the next attempt, after it is split
// again or the earlier batches have arrived.
func canRetryNow(err error) bool {
	switch status.CodeOf(err) {
	case status.RangeMoved, status.OutOfOrder, status.WindowFull:
		return true
	}
	return false
}

// keepsRetrying reports whether a long-running operation, such as a subscription, should retry after an error
// that would fail a single call. Such errors may clear eventually, and a failed operation would stay stopped.
func (p *retryState) keepsRetrying(ctx context.Context, err error) bool {
	switch code := status.CodeOf(err); {
	case p.tries > 0, ctx.Err() != nil, status.IsPermanent(err):
		return false
	case code == status.SlowConsumer, code == status.MemberFenced, code == status.Quota:
		return false
	default:
		return code == status.StoreFailed || status.Lookup(code).Retryable
	}
}

// wait backs off after a rejection and reports whether to retry. The delay doubles from minRetryDelay to
// maxRetryDelay, but stays short while a failover is likely. The first immediateRetries retries skip the delay
// if canRetryNow allows it.
func (p *retryState) wait(ctx context.Context, err error, timeout reconnectTimeout) bool {
	limit := timeout.limitFor(p)
	if wait := status.RetryAfterOf(err); wait > 0 {
		return p.awaitQuota(ctx, wait, limit)
	}
	p.rejections++
	if status.CodeOf(err) == status.StoreFailed {
		// Do not wait indefinitely. A broker normally exits after a disk failure, but an embedded one may never be
		// restarted.
		limit = timeout.call
	}
	switch {
	case !isTransient(err) && !p.keepsRetrying(ctx, err):
		return false
	case p.tries > 0 && p.rejections >= p.tries && !isUnavailable(err):
		return false
	case limit > 0 && p.waited >= limit:
		return false
	}
	defer p.spend(time.Now())
	if p.rejections <= immediateRetries && canRetryNow(err) {
		return true
	}
	last := maxRetryDelay
	if isUnavailable(err) {
		last = min(max(maxFailoverDelay, p.waited/30), maxRetryDelay)
	}
	d := backoff.Policy{Min: minRetryDelay, Max: last}.Delay(p.rejections)
	tasks.Pause(ctx, d-time.Duration(rand.Int64N(int64(d)/4)))
	return true
}

const (
	immediateRetries = 3
	minRetryDelay    = 10 * time.Millisecond
	maxRetryDelay    = time.Second
	// maxFailoverDelay caps the retry delay during the first 3 seconds of an outage, within which most
	// failovers complete.
	maxFailoverDelay = 100 * time.Millisecond
)

// spend adds the time elapsed since the given instant to the total that the operation has waited for a broker.
func (p *retryState) spend(begin time.Time) { p.waited += time.Since(begin) }

// timer returns a deadline that fires when the timeout is used up, or never if there is no timeout.
func (p *retryState) timer(timeout reconnectTimeout) deadline {
	limit := timeout.limitFor(p)
	if limit == 0 {
		return deadline{}
	}
	return deadlineIn(max(limit-p.waited, 1))
}

// deadline is an optional timer. The zero value never fires.
type deadline struct {
	c <-chan time.Time
	t *time.Timer
}

// deadlineIn returns a deadline that fires after d, or never if d is 0.
func deadlineIn(d time.Duration) deadline {
	if d == 0 {
		return deadline{}
	}
	t := time.NewTimer(d)
	return deadline{c: t.C, t: t}
}

func (d deadline) stop() {
	if d.t != nil {
		d.t.Stop()
	}
}
