package jobs

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// Worker runs the handlers of one or more queues. The zero value is ready for [Handle]. Do not change a Worker while it runs.
type Worker struct {
	// ShutdownTimeout limits how long [Worker.Run] waits for running handlers once its context is done. It then cancels them,
	// returns their jobs to the queues without using an attempt, and returns within three more seconds. 0 means no limit.
	ShutdownTimeout time.Duration
	// Middleware wraps every handler. The first one is the outermost.
	Middleware []Middleware
	// Logger receives failures, panics, timeouts, rejected transactions and lost leases. The default is [slog.Default].
	Logger *slog.Logger
	// OnFailure is called after each failed attempt, also if the payload does not decode. job.LastAttempt reports whether the
	// job becomes a dead letter. Writes that it adds to job.FailureTx are applied with the failure.
	OnFailure func(ctx context.Context, job *Info, err error)
	// OnWait is called, instead of a warning in the log, when a job pauses through no fault of its own; see [ErrRetryLater].
	OnWait func(error)
	// Name is how the console and a job's errors show this worker. The default is the host name and the process ID.
	Name string

	queues []queueHandler
}

// Middleware runs around a handler, for example to measure or trace it. It calls next to continue, and its result replaces
// that of the handler. It is not called for a payload that does not decode.
type Middleware func(ctx context.Context, job *Info, next func(context.Context) error) error

// Limits are the limits of one handler in one [Worker].
type Limits struct {
	// Concurrency is the number of jobs that run at a time, up to 1,000. The default is 1.
	Concurrency int
	// Timeout limits one attempt. The handler's context is then canceled, and the attempt fails. 0 means no limit.
	Timeout time.Duration
	// Lease is how long a crash of the worker delays its jobs, between one second and 12 hours. It does not limit the handler.
	// The default is 30 seconds.
	Lease time.Duration
}

// queueHandler is a handler with the type of its arguments erased.
type queueHandler struct {
	topic, queue string
	limits       Limits
	handle       func(context.Context, client.Job) error // nil if Handle was given no handler
}

// Handle makes w call handler for the jobs of d. A worker can have one handler for each queue.
func Handle[T any](w *Worker, d Definition[T], handler func(context.Context, *Job[T]) error, limits Limits) {
	h := queueHandler{topic: d.Topic, queue: d.Queue, limits: limits}
	if handler != nil {
		h.handle = func(ctx context.Context, claimed client.Job) error {
			job := &Job[T]{Info: h.infoOf(&claimed)}
			if err := d.decode(claimed.Value, &job.Args); err != nil {
				return Reject(err)
			}
			return callThrough(ctx, w.Middleware, handler, job)
		}
	}
	w.queues = append(w.queues, h)
}

func callThrough[T any](ctx context.Context, middleware []Middleware, handler func(context.Context, *Job[T]) error, job *Job[T]) error {
	if len(middleware) == 0 {
		return handler(ctx, job)
	}
	return middleware[0](ctx, &job.Info, func(ctx context.Context) error { return callThrough(ctx, middleware[1:], handler, job) })
}

func (h *queueHandler) infoOf(job *client.Job) Info {
	return Info{
		Topic: h.topic, Queue: h.queue, ID: job.ID, Attempt: job.Attempt, MaxAttempts: job.MaxAttempts, LastAttempt: job.LastAttempt,
		Record: job.Record, Tx: job.Tx, FailureTx: job.FailureTx,
	}
}

// Run handles jobs until ctx is done, and waits through outages. It then claims no more jobs, waits for the running handlers
// and returns nil. Stopping costs no job an attempt.
//
// If a queue cannot continue, for example because a topic or a permission is missing, Run stops all queues in the same way and
// returns the error.
func (w *Worker) Run(ctx context.Context, c *client.Client) error {
	_, err := w.process(ctx, c)
	return err
}

// Drain is like [Worker.Run], but returns once none of the queues has a job to deliver. That includes the jobs that the handlers
// enqueue, but not delayed jobs and retries that are not due yet. If ctx is done before, Drain returns its error.
func (w *Worker) Drain(ctx context.Context, c *client.Client) error {
	for {
		handled, err := w.process(ctx, c, client.ProcessUntilIdle())
		if err = cmp.Or(err, ctx.Err()); err != nil || !handled {
			return err
		}
	}
}

// process runs Process on each queue, and reports whether any of them received a job.
func (w *Worker) process(ctx context.Context, c *client.Client, opts ...client.ProcessOption) (bool, error) {
	if err := w.check(); err != nil {
		return false, err
	}
	var handled atomic.Bool
	queues, ctx := errgroup.WithContext(ctx)
	for _, h := range w.queues {
		queues.Go(func() error {
			err := c.Queue(h.topic, h.queue).Process(ctx, func(ctx context.Context, job client.Job) error {
				if !handled.Load() {
					handled.Store(true)
				}
				return h.handle(ctx, job)
			}, append(w.optionsFor(&h), opts...)...)
			if err != nil {
				return fmt.Errorf("queue %s of %s: %w", h.queue, h.topic, err)
			}
			return nil
		})
	}
	err := queues.Wait()
	return handled.Load(), err
}

func (w *Worker) check() error {
	if len(w.queues) == 0 {
		return status.New(status.InvalidArgument, "the worker has no handler: call jobs.Handle first")
	}
	for i, h := range w.queues {
		if h.handle == nil {
			return status.New(status.InvalidArgument, "the handler for queue %s of %s is nil", h.queue, h.topic)
		}
		if slices.ContainsFunc(w.queues[:i], func(o queueHandler) bool { return o.topic == h.topic && o.queue == h.queue }) {
			return status.New(status.InvalidArgument,
				"queue %s of %s has two handlers, which would each get some of its jobs: give each kind of job its own topic", h.queue, h.topic)
		}
	}
	return nil
}

func (w *Worker) optionsFor(h *queueHandler) []client.ProcessOption {
	opts := []client.ProcessOption{
		client.ProcessWorkers(cmp.Or(h.limits.Concurrency, 1)), client.ProcessTimeout(h.limits.Timeout),
		client.ProcessShutdownTimeout(w.ShutdownTimeout), client.ProcessLogger(w.Logger), client.ProcessOnWait(w.OnWait),
		client.ClaimConsumer(w.Name),
	}
	if h.limits.Lease != 0 {
		opts = append(opts, client.ClaimLease(h.limits.Lease))
	}
	if w.OnFailure != nil {
		opts = append(opts, client.ProcessOnFailure(func(ctx context.Context, job client.Job, err error) {
			w.OnFailure(ctx, new(h.infoOf(&job)), err)
		}))
	}
	return opts
}
