// Package coord defines the rules that all parts of a coordinator follow: when they stop, how long they wait, and which
// errors make the router try a request again.
package coord

import (
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/tasks"
)

const (
	// Timeout is how long a request waits for a coordinator to become available.
	Timeout = 10 * time.Second
	// PollInterval is the time between retries.
	PollInterval = 30 * time.Millisecond
	// MaxLongPoll limits a single wait for records. Longer waits are split up, so that an unresponsive
	// coordinator is noticed.
	MaxLongPoll = 5 * time.Second
	// IdleTimeout is how long an unused group or queue, or a cache entry about it, stays in memory.
	IdleTimeout = 5 * time.Minute
)

// Quotas enforces storage quotas on the data that a coordinator stores for a topic.
type Quotas interface {
	// ReserveStorage charges bytes to the topic's owners, or returns status.Quota if their storage is used up. With
	// overdraft, they may exceed the quota by a bounded amount.
	ReserveStorage(ctx context.Context, topic string, bytes int, overdraft bool) error
}

// Env is the environment of one broker's coordinator. All its parts share it, and so they stop together.
type Env struct {
	// Ctx is canceled when the coordinator closes.
	Ctx      context.Context
	Log      *slog.Logger
	Registry prometheus.Registerer
	Quotas   Quotas

	stop  context.CancelFunc
	tasks tasks.Group
}

// NewEnv returns an environment that runs until Close.
func NewEnv(log *slog.Logger, registry prometheus.Registerer, quotas Quotas) *Env {
	e := &Env{Log: log, Registry: registry, Quotas: quotas}
	e.Ctx, e.stop = context.WithCancel(context.Background())
	return e
}

// Go runs f in a goroutine that Close waits for. After Close, it returns false and does not run f.
func (e *Env) Go(f func()) bool { return e.tasks.Go(f) }

// Cancel cancels Ctx, without waiting for anything.
func (e *Env) Cancel() { e.stop() }

// Close cancels Ctx and waits for all goroutines. It is idempotent.
func (e *Env) Close() {
	e.stop()
	e.tasks.Stop()
}

// Await blocks until the wake channel fires or the given duration has elapsed. It returns an error if ctx is
// canceled or the coordinator is closed.
func (e *Env) Await(ctx context.Context, wake <-chan struct{}, long time.Duration) error {
	timer := time.NewTimer(long)
	defer timer.Stop()
	select {
	case <-wake:
	case <-timer.C:
	case <-ctx.Done():
		return Canceled(ctx)
	case <-e.Ctx.Done():
		return ErrNotCoordinator
	}
	return nil
}
