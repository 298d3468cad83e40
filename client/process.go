package client

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/status"
)

// ErrReject can be returned or wrapped by a [Queue.Process] handler to dead-letter the record immediately,
// without further attempts.
var ErrReject = errors.New("record rejected")

// ProcessWorkers sets the number of records that [Queue.Process] handles concurrently. The default is 1 and the
// maximum is [MaxClaim]. [Queue.Claim] ignores this option.
func ProcessWorkers(n int) ClaimOption { return func(c *claim) { c.workers = n } }

// ProcessTimeout limits how long [Queue.Process] lets its handler work on one job. When the time is up, the handler's
// context is canceled and the attempt fails with [ErrHandlerTimeout], whatever the handler returns. A handler that has
// not returned a second later is abandoned, and its worker takes the next job. The default, 0, means no limit.
func ProcessTimeout(d time.Duration) ClaimOption { return func(c *claim) { c.worker.timeout = d } }

// ProcessShutdownTimeout limits how long [Queue.Process] waits for running handlers once its context is done. It then
// cancels their contexts, returns their jobs to the queue without using an attempt, and returns within three more
// seconds. The default, 0, means no limit.
func ProcessShutdownTimeout(d time.Duration) ClaimOption {
	return func(c *claim) { c.worker.shutdownTimeout = d }
}

// ProcessOnWait makes [Queue.Process] call f each time that it pauses because of an error that is not the job's fault;
// see [ErrRetryLater]. Several workers may call f concurrently. By default, Process logs a warning with [log/slog], at
// most every 30 seconds.
func ProcessOnWait(f func(error)) ClaimOption { return func(c *claim) { c.worker.setOnWait(f) } }

const (
	defaultLease = 30 * time.Second
	// firstBackoff is the redelivery delay after a handler's first failure. It doubles with each attempt, up to
	// lastBackoff.
	firstBackoff = time.Second
	lastBackoff  = time.Minute
	// processWait is the long-poll duration of the claims that Process makes.
	processWait = 20 * time.Second
)

// Process claims records from the queue and calls handle for each, until ctx is done.
//
// If handle returns nil, the record is acknowledged. If it returns an error, the record is redelivered after a
// backoff. The record becomes a dead letter, with the error text as its reason, when it runs out of attempts or
// the error is [ErrReject]. A panic or [runtime.Goexit] in handle counts as an error, whose text has the panic's
// value and source line. The result of [Snooze] postpones the record without using an attempt.
//
// Delivery is at least once. A handled record is redelivered if the program or the queue's coordinator fails
// before the acknowledgement. Effects that handle adds to [Job.Tx] are applied exactly once: they commit with the
// acknowledgement, and are discarded if handle returns an error. For other effects, use [Job.ID] to detect
// redeliveries. If the transaction's condition fails, the record is redelivered. If the transaction is invalid or too
// large, that counts as an error of handle.
//
// Process extends the leases while handlers run. A handler's context is canceled by [ProcessTimeout] and
// [ProcessShutdownTimeout], and if its lease is lost, in which case another consumer may have the record. A lost lease
// is logged with [log/slog].
//
// A failure that is not the job's fault, such as a quota, a full disk or an outage, uses no attempt. The worker keeps
// the job, pauses, and repeats the step that failed: the commit, or the call of handle. See [ErrRetryLater].
//
// When ctx is done, Process stops claiming records, releases the jobs that are pausing, waits for the running handlers
// and returns nil. It returns an error if claiming fails permanently, for example because the topic was deleted, if a
// transaction names a topic that is missing, forbidden or of the wrong type, if the broker does not support
// transactions, or if too many abandoned handlers are still running.
func (q *Queue) Process(ctx context.Context, handle func(context.Context, Job) error, opts ...ClaimOption) error {
	cfg := claim{lease: defaultLease, wait: processWait, workers: 1}
	for _, o := range opts {
		o(&cfg)
	}
	if cfg.workers < 1 || cfg.workers > MaxClaim {
		return invalid("number of workers must be between 1 and %d, got %d", MaxClaim, cfg.workers)
	}
	claiming, abort := context.WithCancel(ctx)
	defer abort()
	w, err := newWorker(claiming, cfg.worker, cfg.workers)
	if err != nil {
		return err
	}
	defer w.close()
	p := processor{
		q: q, worker: w, lease: cfg.lease, abort: abort, running: map[string]context.CancelFunc{}, free: make(chan struct{}, cfg.workers),
	}
	extending, stopExtending := context.WithCancel(context.Background())
	var extender sync.WaitGroup
	extender.Go(func() { p.extend(extending) })
	err = p.claim(claiming, handle, &cfg)
	abort()
	p.handlers.Wait()
	stopExtending()
	extender.Wait()
	return cmp.Or(err, p.failure)
}

// processor holds the state of one Process call.
type processor struct {
	q      *Queue
	worker *worker
	lease  time.Duration
	free   chan struct{} // semaphore with one token per busy worker
	lost   lostLeaseLog

	handlers sync.WaitGroup
	mu       sync.Mutex
	running  map[string]context.CancelFunc // keyed by receipt
	// failure is the first error that every other job would also get. abort is then called to stop claiming jobs.
	failure error
	abort   context.CancelFunc
}

// fail makes Process stop and return err.
func (p *processor) fail(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failure = cmp.Or(p.failure, err)
	p.abort()
}

// claim claims records for idle workers until ctx is done.
func (p *processor) claim(ctx context.Context, handle func(context.Context, Job) error, cfg *claim) error {
	for {
		select {
		case p.free <- struct{}{}:
		case <-ctx.Done():
			return nil
		}
		n := 1
		for n < cfg.workers && len(p.free) < cap(p.free) {
			p.free <- struct{}{}
			n++
		}
		jobs, err := p.q.Claim(withLongRunning(ctx, 0), n, ClaimLease(cfg.lease), ClaimMaxWait(cfg.wait), ClaimConsumer(cfg.consumer))
		for range n - len(jobs) {
			<-p.free
		}
		for _, job := range jobs {
			p.handlers.Go(func() {
				defer func() { <-p.free }()
				p.handle(ctx, handle, job)
			})
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && !pauseToRetry(ctx, err):
			return unlessDone(ctx, err)
		}
	}
}

// handle runs the handler for one record and reports the result to the queue.
func (p *processor) handle(ctx context.Context, handle func(context.Context, Job) error, job Job) {
	held, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	p.mu.Lock()
	p.running[job.Receipt] = cancel
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		delete(p.running, job.Receipt)
		p.mu.Unlock()
	}()
	// A refused extension proves a loss only until the result is reported, because that ends the lease too.
	claimed := job
	stopWatching := context.AfterFunc(held, func() { p.lost.warn(claimed) })
	var err error
	for pauses := 0; ; pauses++ {
		call := job // an abandoned handler keeps its copy
		call.Tx = new(Tx)
		err = p.worker.call(held, func(ctx context.Context) error { return handle(ctx, call) })
		if job.Tx = call.Tx; !isWaitError(err) {
			break
		}
		if !p.worker.pause(held, err, pauses) {
			err = errWorkerStopped
			break
		}
	}
	unwarned := stopWatching()
	// The lease is extended until the result is reported, even through an outage. Once ctx is done, try again
	// as a single call. If that fails too, the record is redelivered when its lease expires.
	settleErr := p.settle(withLongRunning(ctx, 0), held, job, err)
	if settleErr != nil && ctx.Err() != nil {
		settleErr = p.settle(p.worker.lastRequests, held, job, err)
	}
	// A refused ack alone proves nothing, because the handler may have nacked or rejected the job itself.
	plainAck := err == nil && job.Tx.empty() && held.Err() == nil
	if unwarned && !plainAck && status.CodeOf(settleErr) == status.StaleReceipt {
		p.lost.warn(job)
	}
	if err := p.worker.checkAbandoned(); err != nil {
		p.fail(err)
	}
}

// settle acks, releases, snoozes, rejects or nacks the job according to the handler's error. held is done if the lease is lost.
func (p *processor) settle(ctx, held context.Context, job Job, err error) error {
	switch {
	case err == nil && job.Tx.empty():
		return p.q.Ack(ctx, job.Receipt)
	case err == nil:
		return p.commit(ctx, held, job)
	case errors.Is(err, errWorkerStopped):
		return p.release(ctx, job)
	case errors.Is(err, ErrReject):
		return p.q.RejectWithReason(ctx, err.Error(), job.Receipt)
	}
	if snooze, ok := errors.AsType[*SnoozeError](err); ok {
		return p.snooze(ctx, job, snooze)
	}
	reason := err.Error()
	if timeout, ok := errors.AsType[*status.Error](err); ok && errors.Is(timeout, ErrHandlerTimeout) {
		reason = timeout.Message // the clients of all languages give the same reason
	}
	return p.q.nackByDefault(ctx, reason, backoff.Policy{Min: firstBackoff, Max: lastBackoff}.Delay(job.Attempt), job.Receipt)
}

// release returns an unfinished job to the queue. With a broker that is too old to release it, that uses an attempt.
func (p *processor) release(ctx context.Context, job Job) error {
	err := p.q.Release(ctx, job.Receipt)
	if code := status.CodeOf(err); code == status.NotSupported || code == status.InvalidArgument {
		return p.q.NackWithReason(ctx, errWorkerStopped.Error(), 0, job.Receipt)
	}
	return err
}

// snooze postpones a job. With a broker that is too old to snooze it, that uses an attempt.
func (p *processor) snooze(ctx context.Context, job Job, e *SnoozeError) error {
	delay := max(e.Delay, time.Millisecond)
	err := p.q.Snooze(ctx, delay, job.Receipt)
	if status.CodeOf(err) == status.NotSupported {
		return p.q.NackWithReason(ctx, e.Error(), delay, job.Receipt)
	}
	return err
}

// commit commits the job's transaction, and retries for as long as the failure is not the job's fault. After any other
// failure it nacks the job with the error as the reason. A nack or release is safe even if the transaction's outcome is
// unknown: if the transaction did commit, the queue rejects them.
func (p *processor) commit(ctx, held context.Context, job Job) error {
	for pauses := 0; ; pauses++ {
		err := p.q.Commit(asSingleCall(ctx), job.Tx, job.Receipt)
		switch code := status.CodeOf(err); {
		case err == nil, code == status.ConditionFailed:
			return nil
		case code == status.StaleReceipt, ctx.Err() != nil:
			return err
		case isSetupError(err):
			nackErr := p.settle(ctx, held, job, err)
			p.fail(err)
			return nackErr
		case !isWaitError(err):
			return p.settle(ctx, held, job, err)
		case !p.worker.pause(held, err, pauses):
			return p.release(ctx, job)
		}
	}
}

// extend periodically extends the leases of running handlers.
func (p *processor) extend(extending context.Context) {
	tick := time.NewTicker(max(p.lease/3, time.Millisecond))
	defer tick.Stop()
	for {
		select {
		case <-extending.Done():
			return
		case <-tick.C:
		}
		p.mu.Lock()
		receipts := make([]string, 0, len(p.running))
		for r := range p.running {
			receipts = append(receipts, r)
		}
		p.mu.Unlock()
		if len(receipts) == 0 {
			continue
		}
		ctx, cancel := context.WithTimeout(extending, p.lease/2)
		err := p.q.Extend(ctx, p.lease, receipts...)
		cancel()
		var refused *RefusedError
		if errors.As(err, &refused) {
			p.cancelHandlers(refused.Receipts)
		}
	}
}

// cancelHandlers cancels the handlers whose leases were lost.
func (p *processor) cancelHandlers(receipts []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range receipts {
		if cancel := p.running[r]; cancel != nil {
			cancel()
		}
	}
}
