package client

import (
	"context"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/format/wire"
)

// maxLongPolls limits the long polls and subscriptions on one connection, since they can stay in flight
// indefinitely. The other half of the broker's limit is reserved for short requests.
const maxLongPolls = wire.MaxInFlight / 2

// longPollPool spreads long polls and subscriptions over connections. The first connection is shared with all
// other requests. More are added when the existing ones are full, and are never removed.
type longPollPool struct {
	mu    sync.Mutex
	links []*link
	// taken is the number of long polls on each of the pool's connections.
	taken []int
}

// acquire returns a connection holder with capacity for another long poll, and a function to call when the
// request has ended.
func (w *longPollPool) acquire() (l *link, leave func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	i := slices.IndexFunc(w.taken, func(n int) bool { return n < maxLongPolls })
	if i < 0 {
		i = len(w.links)
		w.links, w.taken = append(w.links, w.links[0].clone()), append(w.taken, 0)
	}
	w.taken[i]++
	return w.links[i], func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.taken[i]--
	}
}

// responseContextKey is the context key for withResponseContext.
type responseContextKey struct{}

// withResponseContext lets a long poll that has been sent wait for its response until awaiting is done, even if ctx is done
// before. ctx still prevents any further attempt.
func withResponseContext(ctx, awaiting context.Context) context.Context {
	return context.WithValue(ctx, responseContextKey{}, awaiting)
}

// responseContext returns the context that limits the wait for the response to a long poll.
func responseContext(ctx context.Context) context.Context {
	if awaiting, ok := ctx.Value(responseContextKey{}).(context.Context); ok {
		return awaiting
	}
	return ctx
}
