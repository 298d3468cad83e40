package client

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/status"
)

const (
	// cancelGrace is how long a canceled handler may take to return before it is abandoned.
	cancelGrace = time.Second
	// lastRequestTimeout is how long a worker may take after that to return its records to the broker.
	lastRequestTimeout = 2 * time.Second
	// spareAbandoned is the number of abandoned handlers that may be running, in addition to one for each concurrent call.
	spareAbandoned = 100

	firstWaitPause = 250 * time.Millisecond
	maxWaitPause   = 5 * time.Second
)

// workerConfig holds the options that Queue.Process and Group.Process have in common.
type workerConfig struct {
	timeout, shutdownTimeout time.Duration
	onWait                   *func(error) // a pointer keeps the struct comparable
	logger                   *slog.Logger
}

func (cfg *workerConfig) setOnWait(f func(error)) {
	if cfg.onWait = nil; f != nil {
		cfg.onWait = &f
	}
}

func (cfg *workerConfig) hasTimeouts() bool { return cfg.timeout > 0 || cfg.shutdownTimeout > 0 }

// worker runs the handlers of one Process call within their time limits, and pauses after failures that are not a record's
// fault. It is safe for concurrent use.
type worker struct {
	cfg workerConfig
	log *workerLog
	// timedOut is the error of a handler that has exceeded the timeout.
	timedOut error
	// A worker stops in three steps. Once stopping is done, it takes no more records. At the shutdown timeout, it cancels
	// the running handlers. Once lastRequests is done, it stops waiting for the broker. Without a shutdown timeout, only
	// the first step happens.
	stopping, lastRequests context.Context
	// close releases the worker's goroutine.
	close func()

	calls        *runningCalls
	abandoned    atomic.Int64 // handlers that were given up and are still running
	maxAbandoned int64
}

// newWorker returns a worker that starts to stop when ctx is done. logAttrs are added to all that it logs. The caller
// must call its close function.
func newWorker(ctx context.Context, cfg workerConfig, concurrency int, logAttrs ...any) (*worker, error) {
	if cfg.timeout < 0 {
		return nil, invalid("handler timeout must not be negative, got %v", cfg.timeout)
	}
	if cfg.shutdownTimeout < 0 {
		return nil, invalid("shutdown timeout must not be negative, got %v", cfg.shutdownTimeout)
	}
	lastRequests, cancelRequests := context.WithCancel(context.WithoutCancel(ctx))
	calls := new(runningCalls)
	var shutdown sync.WaitGroup
	if cfg.shutdownTimeout > 0 {
		shutdown.Go(func() {
			select {
			case <-ctx.Done():
			case <-lastRequests.Done():
			}
			tasks.Pause(lastRequests, cfg.shutdownTimeout)
			calls.stop()
			tasks.Pause(lastRequests, cancelGrace+lastRequestTimeout)
			cancelRequests()
		})
	}
	log := &workerLog{logger: cfg.logger, attrs: logAttrs}
	return &worker{
		cfg: cfg, log: log, stopping: ctx, lastRequests: lastRequests, maxAbandoned: int64(spareAbandoned + concurrency),
		timedOut: status.NewPermanent(status.Timeout, "%w after %v", ErrHandlerTimeout, cfg.timeout),
		calls:    calls,
		close:    func() { cancelRequests(); shutdown.Wait(); calls.close(); log.close() },
	}, nil
}

// checkAbandoned returns an error if the worker must stop. Only a restart frees the resources of handlers that never return.
func (w *worker) checkAbandoned() error {
	if n := w.abandoned.Load(); n > w.maxAbandoned {
		return status.NewPermanent(status.LimitReached,
			"%d handlers have timed out and are still running: restart the program, and make the handler return when its context is done", n)
	}
	return nil
}

// asSingleCall undoes withLongRunning. A worker retries its commits itself, so that the program learns of each wait.
func asSingleCall(ctx context.Context) context.Context {
	return context.WithValue(ctx, longRunningKey{}, nil)
}

// pause reports a wait error and sleeps before the next try. earlier is the number of earlier pauses for the same step. It
// returns false if the worker is stopping or held is done.
func (w *worker) pause(held context.Context, cause error, earlier int) bool {
	if w.stopping.Err() != nil || held.Err() != nil {
		return false
	}
	w.reportWait(cause)
	d := backoff.Policy{Min: firstWaitPause, Max: maxWaitPause}.Delay(earlier + 1)
	timer := deadlineIn(max(d-rand.N(d/2), min(status.RetryAfterOf(cause), maxWaitPause)))
	defer timer.stop()
	select {
	case <-timer.c:
		return true
	case <-w.stopping.Done():
	case <-held.Done():
	}
	return false
}

func (w *worker) reportWait(cause error) {
	if w.cfg.onWait != nil {
		(*w.cfg.onWait)(cause)
		return
	}
	w.log.waiting(cause)
}
