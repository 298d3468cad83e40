package client

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/quirelog/quire/status"
)

// ErrReject can be returned or wrapped by a [Queue.Process] handler to dead-letter the record immediately,
// without further attempts.
var ErrReject = errors.New("record rejected")

// ProcessWorkers sets the number of records that [Queue.Process] handles concurrently. The default is 1 and the
// maximum is [MaxClaim]. [Queue.Claim] ignores this option.
func ProcessWorkers(n int) ClaimOption { return func(c *claim) { c.workers = n } }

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
// value and source line.
//
// Delivery is at least once. A handled record is redelivered if the program or the queue's coordinator fails
// before the acknowledgement. Effects that handle adds to [Job.Tx] are applied exactly once: they commit with the
// acknowledgement, and are discarded if handle returns an error. For other effects, use [Job.ID] to detect
// redeliveries. If the transaction's condition fails, the record is redelivered. If the transaction is invalid or too
// large, that counts as an error of handle.
//
// Process extends the leases while handlers run. A handler's context is canceled only if its lease is lost, in
// which case another consumer may have the record.
//
// Process waits through outages. When ctx is done, it stops claiming records, waits for the running handlers
// and returns nil. It returns an error if claiming fails permanently, for example because the topic was
// deleted, or if a transaction names a topic that is missing, forbidden or of the wrong type, or the broker does
// not support transactions.
func (q *Queue) Process(ctx context.Context, handle func(context.Context, Job) error, opts ...ClaimOption) error {
	cfg := claim{lease: defaultLease, wait: processWait, workers: 1}
	for _, o := range opts {
		o(&cfg)
	}
	if cfg.workers < 1 || cfg.workers > MaxClaim {
		return invalid("number of workers must be between 1 and %d, got %d", MaxClaim, cfg.workers)
	}
	p := processor{q: q, lease: cfg.lease, running: map[string]context.CancelFunc{}, free: make(chan struct{}, cfg.workers)}
	claiming, abort := context.WithCancel(ctx)
	defer abort()
	p.abort = abort
	stop := make(chan struct{})
	var extender sync.WaitGroup
	extender.Go(func() { p.extend(stop) })
	err := p.claim(claiming, handle, &cfg)
	p.handlers.Wait()
	close(stop)
	extender.Wait()
	return cmp.Or(err, p.setupErr)
}

// processor holds the state of one Process call.
type processor struct {
	q     *Queue
	lease time.Duration
	free  chan struct{} // semaphore with one token per busy worker

	handlers sync.WaitGroup
	mu       sync.Mutex
	running  map[string]context.CancelFunc // keyed by receipt
	// setupErr is the first commit error that every other job would also get (see isSetupError). abort is then called
	// to stop claiming jobs.
	setupErr error
	abort    context.CancelFunc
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
		for i := range jobs {
			// Allocate the job and its Tx together, so that the Tx costs no extra allocation if the handler adds no
			// effects.
			w := &struct {
				job Job
				tx  Tx
			}{job: jobs[i]}
			w.job.Tx = &w.tx
			p.handlers.Go(func() {
				defer func() { <-p.free }()
				p.handle(ctx, handle, w.job)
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
	guardHandler(func() error { return handle(held, job) }, func(err error) {
		// The lease is extended until the result is reported, even through an outage. Once ctx is done, try again
		// as a single call. If that fails too, the record is redelivered when its lease expires.
		if p.settle(withLongRunning(ctx, 0), job, err) != nil && ctx.Err() != nil {
			_ = p.settle(context.WithoutCancel(ctx), job, err)
		}
	})
}

// settle acks, rejects or nacks the job according to the handler's error.
func (p *processor) settle(ctx context.Context, job Job, err error) error {
	switch {
	case err == nil && job.Tx.empty():
		return p.q.Ack(ctx, job.Receipt)
	case err == nil:
		return p.commit(ctx, job)
	case errors.Is(err, ErrReject):
		return p.q.RejectWithReason(ctx, err.Error(), job.Receipt)
	}
	return p.q.NackWithReason(ctx, err.Error(), min(firstBackoff<<min(job.Attempt-1, 10), lastBackoff), job.Receipt)
}

// commit commits the job's transaction. If that fails and the job still has its lease, it nacks the job with the error
// as the reason. The nack is safe even if the transaction's outcome is unknown: if the transaction did commit, the
// queue rejects the nack.
func (p *processor) commit(ctx context.Context, job Job) error {
	err := p.q.Commit(ctx, job.Tx, job.Receipt)
	if code := status.CodeOf(err); err == nil || code == status.ConditionFailed || code == status.StaleReceipt {
		return nil
	}
	if ctx.Err() != nil {
		return err
	}
	if isSetupError(err) {
		p.mu.Lock()
		p.setupErr = cmp.Or(p.setupErr, err)
		p.mu.Unlock()
		defer p.abort()
	}
	return p.settle(ctx, job, err)
}

// extend periodically extends the leases of running handlers.
func (p *processor) extend(stop <-chan struct{}) {
	tick := time.NewTicker(max(p.lease/3, time.Millisecond))
	defer tick.Stop()
	for {
		select {
		case <-stop:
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
		ctx, cancel := context.WithTimeout(context.Background(), p.lease/2)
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
