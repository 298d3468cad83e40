package client

import (
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/tasks"
	"github.com/quirelog/quire/status"
)

// throttle remembers how long quotas make a client wait.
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

// ThrottledUntil is the latest time that a broker has told the client to wait for because of a [Quota]; zero if none
// has. A program that watches for stalls counts from there.
func (c *Client) ThrottledUntil() time.Time {
	c.throttle.mu.Lock()
	defer c.throttle.mu.Unlock()
	return c.throttle.until
}

// steadyKey finds what steady has put into a context.
type steadyKey struct{}

// steady marks requests that give up in an outage as single calls do, but wait for a quota however long that takes.
func steady(ctx context.Context) context.Context { return context.WithValue(ctx, steadyKey{}, true) }

// awaitQuota waits as long as the broker has said, and says whether to try again. A single call that has less time
// than that, by its deadline or else by limit, is told of the quota at once.
func (p *patience) awaitQuota(ctx context.Context, wait, limit time.Duration) bool {
	end, bounded := ctx.Deadline()
	switch single := p.tries > 0 && ctx.Value(steadyKey{}) == nil; {
	case single && bounded:
		if time.Until(end) <= wait {
			return false
		}
	case single && limit > 0 && p.throttled+wait > limit:
		return false
	case p.limit > 0 && p.throttled+wait > p.limit: // a poll, which ends empty when its time is over
		tasks.Pause(ctx, p.limit-p.throttled)
		return false
	}
	p.throttled += wait
	tasks.Pause(ctx, wait)
	return true
}
