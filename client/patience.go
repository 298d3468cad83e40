package client

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/quirelog/quire/internal/tasks"
	"github.com/quirelog/quire/status"
)

// patience is how long something has waited for a broker that serves it, and how often it was
// refused. The zero value is that of what lasts, see [lasting].
type patience struct {
	// tries is how often a single call is made in all while the broker has too
	// much to do; 0 is as often as there is time for.
	tries int
	// limit is how long it waits at most, if that is less than the client's options say; 0 is
	// without one of its own.
	limit time.Duration

	waited  time.Duration
	refused int
	// throttled is how long it has waited for quotas, which is no outage.
	throttled time.Duration
}

// calm forgets the trouble: there was an answer.
func (p *patience) calm() { *p = patience{tries: p.tries, limit: p.limit} }

// lastingKey finds what lasting has put into a context.
type lastingKey struct{}

// lasting marks the requests that are made with a context as parts of something that goes on until
// its caller ends it. They wait for a broker as long as that takes, or for limit if that is not 0.
func lasting(ctx context.Context, limit time.Duration) context.Context {
	return context.WithValue(ctx, lastingKey{}, limit)
}

// patienceOf is that of a request.
func patienceOf(ctx context.Context) patience {
	if limit, is := ctx.Value(lastingKey{}).(time.Duration); is {
		return patience{limit: limit}
	}
	return patience{tries: refusedTries}
}

// of is how long a broker is waited for in all; 0 is without end.
func (t reconnectTimeout) of(p *patience) time.Duration {
	d := t.call
	if p.tries == 0 {
		d = t.lasting
	}
	if p.limit > 0 && (d == 0 || p.limit < d) {
		d = p.limit
	}
	return d
}

// refusedTries are the tries of a single request, whose caller should know
// soon that the broker has too much to do. A broker that cannot serve at all
// is given as long as one that cannot be reached.
const refusedTries = 5

// passing says whether a refusal may be gone in a moment.
func passing(err error) bool {
	return status.CodeOf(err) == status.Overloaded || away(err) || soon(err) || status.RetryAfterOf(err) > 0
}

// away says whether a broker could not serve at all. In a cluster another one may
// be about to take over what it waits for, and then it does not always know what
// became of a request.
func away(err error) bool {
	code := status.CodeOf(err)
	return code == status.Unavailable || code == status.Unknown || code == status.NoQuorum
}

// soon says whether a refused batch may well be taken as it is sent next: cut
// otherwise, or when those before it have arrived.
func soon(err error) bool {
	switch status.CodeOf(err) {
	case status.RangeMoved, status.OutOfOrder, status.WindowFull:
		return true
	}
	return false
}

// outlives says whether what lasts goes on after a refusal that ends a single call: it may be
// gone later, and nobody would begin again.
func (p *patience) outlives(ctx context.Context, err error) bool {
	switch code := status.CodeOf(err); {
	case p.tries > 0, ctx.Err() != nil, code == status.SlowConsumer, code == status.MemberFenced, code == status.Quota:
		return false
	default:
		return code == status.StoreFailed || status.Lookup(code).Retryable
	}
}

// bear says whether a request that was refused with err shall be made again,
// after a pause that grows from firstRefused to lastRefused; the first soonTries
// need none if they may help. While a failover is likely they stay short.
func (p *patience) bear(ctx context.Context, err error, timeout reconnectTimeout) bool {
	limit := timeout.of(p)
	if wait := status.RetryAfterOf(err); wait > 0 {
		return p.awaitQuota(ctx, wait, limit)
	}
	p.refused++
	if status.CodeOf(err) == status.StoreFailed {
		limit = timeout.call // the broker ends soon, unless it is embedded and nobody looks after it
	}
	switch {
	case !passing(err) && !p.outlives(ctx, err):
		return false
	case p.tries > 0 && p.refused >= p.tries && !away(err):
		return false
	case limit > 0 && p.waited >= limit:
		return false
	}
	defer p.spend(time.Now())
	if p.refused <= soonTries && soon(err) {
		return true
	}
	last := lastRefused
	if away(err) {
		last = min(max(lastAway, p.waited/30), lastRefused)
	}
	d := min(firstRefused<<min(p.refused-1, 10), last)
	tasks.Pause(ctx, d-time.Duration(rand.Int64N(int64(d)/4)))
	return true
}

const (
	soonTries    = 3
	firstRefused = 10 * time.Millisecond
	lastRefused  = time.Second
	// lastAway is the longest pause of the first 3 s, in which most failovers are
	// over.
	lastAway = 100 * time.Millisecond
)

// spend counts the time since begin.
func (p *patience) spend(begin time.Time) { p.waited += time.Since(begin) }

// timer fires when patience is over, if it ever is.
func (p *patience) timer(timeout reconnectTimeout) deadline {
	limit := timeout.of(p)
	if limit == 0 {
		return deadline{}
	}
	return deadlineIn(max(limit-p.waited, 1))
}

// deadline is a timer that may be none.
type deadline struct {
	c <-chan time.Time
	t *time.Timer
}

// deadlineIn is in so long, or never for 0.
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
