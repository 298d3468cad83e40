package client

import (
	"context"
	"log/slog"
	"time"
)

// ProcessOption configures [Queue.Process]. It is the same type as [ClaimOption], because Process also takes [ClaimLease]
// and [ClaimConsumer]. [Queue.Claim] ignores the options whose names begin with Process.
type ProcessOption = ClaimOption

// ProcessWorkers sets the number of records that [Queue.Process] handles concurrently. The default is 1 and the
// maximum is [MaxClaim].
func ProcessWorkers(n int) ProcessOption { return func(c *claim) { c.workers = n } }

// ProcessTimeout limits how long [Queue.Process] lets its handler work on one job. When the time is up, the handler's
// context is canceled and the attempt fails with [ErrHandlerTimeout], whatever the handler returns. A handler that has
// not returned a second later is abandoned, and its worker takes the next job. The default, 0, means no limit.
func ProcessTimeout(d time.Duration) ProcessOption { return func(c *claim) { c.worker.timeout = d } }

// ProcessShutdownTimeout limits how long [Queue.Process] waits for running handlers once its context is done. It then
// cancels their contexts, returns their jobs to the queue without using an attempt, and returns within three more
// seconds. The default, 0, means no limit.
func ProcessShutdownTimeout(d time.Duration) ProcessOption {
	return func(c *claim) { c.worker.shutdownTimeout = d }
}

// ProcessOnWait makes [Queue.Process] call f each time that it pauses because of an error that is not the job's fault;
// see [ErrRetryLater]. Several workers may call f concurrently. By default, Process logs a warning, at most every 30
// seconds.
func ProcessOnWait(f func(error)) ProcessOption { return func(c *claim) { c.worker.setOnWait(f) } }

// ProcessLogger sets where [Queue.Process] logs failed jobs, rejected transactions, lost leases and waits. The default is
// [slog.Default]. Each message is logged at most ten times in 30 seconds, and the log says how many were dropped.
func ProcessLogger(logger *slog.Logger) ProcessOption {
	return func(c *claim) { c.worker.logger = logger }
}

// ProcessOnFailure makes [Queue.Process] call f when an attempt fails, before it tells the queue: the handler has returned an
// error, panicked or timed out, or its transaction was rejected. job.LastAttempt reports whether the job becomes a dead
// letter. Effects that f adds to job.FailureTx commit with the failure; job.Tx is the same transaction.
//
// f has the same time limit as a handler, and several workers may call it concurrently. It is not called for a snooze, a
// wait, a lost lease or a job that is released.
func ProcessOnFailure(f func(ctx context.Context, job Job, err error)) ProcessOption {
	return func(c *claim) {
		if c.onFailure = nil; f != nil {
			c.onFailure = &f
		}
	}
}

// ProcessUntilIdle makes [Queue.Process] return once it holds no job and the queue has none to deliver. It does not wait
// for delayed jobs or retries.
func ProcessUntilIdle() ProcessOption { return func(c *claim) { c.untilIdle = true } }

const (
	defaultLease = 30 * time.Second
	// firstBackoff is the redelivery delay after a handler's first failure, if the queue has no backoff. It doubles with
	// each attempt, up to lastBackoff.
	firstBackoff = time.Second
	lastBackoff  = time.Minute
	// processWait is the long-poll duration of the claims that Process makes.
	processWait = 20 * time.Second
)

// Process claims records from the queue and calls handle for each, until ctx is done. Package
// [github.com/quirelog/quire/jobs] adds typed arguments, middleware and several queues to it.
//
// If handle returns nil, the record is acknowledged. If it returns an error, that is logged, and the record is redelivered
// after the queue's backoff. Without that setting, the delay doubles from a second to a minute. The record becomes a dead
// letter when it runs out of attempts. A panic or [runtime.Goexit] in handle counts as an error, whose text has the panic's
// value and source line. See [Reject], [RetryAfter] and [Snooze] for other results.
//
// Delivery is at least once. A handled record is redelivered if the program or the queue's coordinator fails
// before the acknowledgement. Effects that handle adds to [Job.Tx] are applied exactly once: they commit with the
// acknowledgement, and are discarded if handle returns an error. For other effects, use [Job.ID] to detect
// redeliveries. If the transaction's condition fails, the record is redelivered. If the transaction is invalid or too
// large, that counts as an error of handle. Effects in [Job.FailureTx] commit with a failure or snooze instead.
//
// Process claims only for idle workers. A worker is idle once its job's result is stored or, if the job has succeeded
// without effects, already while the acknowledgement is in flight.
//
// Process extends the leases while handlers run. A handler's context is canceled by [ProcessTimeout] and
// [ProcessShutdownTimeout], and within about a second if the job is canceled or its lease is lost, in which case another
// consumer may have the record.
//
// A failure that is not the job's fault, such as a quota, a full disk or an outage, uses no attempt. The worker keeps
// the job, pauses, and repeats the step that failed: the commit, or the call of handle. See [ErrRetryLater].
//
// When ctx is done, Process stops claiming records, releases the jobs that are pausing or that a claim in flight returns,
// waits for the running handlers and returns nil. It returns an error if claiming fails permanently, for example because the
// topic or the queue was deleted, or if too many abandoned handlers are still running. It also does so, and releases the job,
// if a transaction names a topic that is missing, forbidden or of the wrong type, or the broker does not support transactions.
func (q *Queue) Process(ctx context.Context, handle func(context.Context, Job) error, opts ...ProcessOption) error {
	cfg := claim{lease: defaultLease, wait: processWait, workers: 1}
	for _, o := range opts {
		o(&cfg)
	}
	if cfg.workers < 1 || cfg.workers > MaxClaim {
		return invalid("number of workers must be between 1 and %d, got %d", MaxClaim, cfg.workers)
	}
	if cfg.untilIdle {
		cfg.wait = 0
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	w, err := newWorker(ctx, cfg.worker, cfg.workers, "topic", q.topic, "queue", q.name)
	if err != nil {
		return err
	}
	defer w.close()
	p := processor{q: q, cfg: cfg, handler: handle, worker: w, held: newHeldJobs(cfg.workers), stop: stop}
	return p.run()
}
