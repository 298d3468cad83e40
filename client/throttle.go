package client

import (
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/status"
)

// throttle tracks the time until which quotas are delaying the client.
type throttle struct {
	mu    sync.Mutex
	until time.Time
}

func (t *throttle) note(refusal error) {
	wait := status.RetryAfterOf(refusal)
	if wait == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if until := time.Now().Add(wait); until.After(t.until) {
		t.until = until
	}
}

// ThrottledUntil returns the latest time until which a broker has asked the client to wait because of a
// [Quota], or zero if the client was never throttled. Stall detection should measure from this time.
func (c *Client) ThrottledUntil() time.Time {
	c.throttle.mu.Lock()
	defer c.throttle.mu.Unlock()
	return c.throttle.until
}

// quotaWaitKey is the context key for withQuotaWait.
type quotaWaitKey struct{}

// withQuotaWait marks requests that time out in an outage like single calls, but wait indefinitely for a quota.
func withQuotaWait(ctx context.Context) context.Context {
	return context.WithValue(ctx, quotaWaitKey{}, true)
}

// awaitQuota sleeps for the delay requested by the broker and reports whether to retry. A single call fails
// immediately if the delay would pass its context's deadline or, without a deadline, if its total quota delay
// would exceed the given limit.
func (p *retryState) awaitQuota(ctx context.Context, wait, limit time.Duration) bool {
	end, bounded := ctx.Deadline()
	switch single := p.tries > 0 && ctx.Value(quotaWaitKey{}) == nil; {
	case single && bounded:
		if time.Until(end) <= wait {
			return false
		}
	case single && limit > 0 && p.throttled+wait > limit:
		return false
	case p.limit > 0 && p.throttled+wait > p.limit:
		// The quota delay outlasts the poll's maximum wait. Sleep for the rest of that wait, after which the poll
		// returns no records.
		tasks.Pause(ctx, p.limit-p.throttled)
		return false
	}
	p.throttled += wait
	tasks.Pause(ctx, wait)
	return true
}
