package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
)

const (
	// maxExtendInterval limits how late a handler learns that its job was canceled.
	maxExtendInterval = time.Second
	// endClaimsInterval is how often a stopping worker asks the broker to end its claim. One request is not enough, because
	// it can overtake the claim.
	endClaimsInterval = 50 * time.Millisecond
	// claimGrace is how long a stopping worker waits for a claim that the broker cannot end. A claim that takes longer is
	// probably waiting in an empty queue, so canceling it strands no job.
	claimGrace = 250 * time.Millisecond
)

// processor holds the state of one Queue.Process call. It claims jobs, runs their handlers, extends their leases and
// settles them.
type processor struct {
	q       *Queue
	cfg     claim
	handler func(context.Context, Job) error
	worker  *worker
	held    *heldJobs
	// stop cancels worker.stopping.
	stop context.CancelFunc
	// values is the parent of the handlers' contexts. It is never done.
	values context.Context
	// idle passes a batch to a goroutine that has finished another one. Reusing it saves growing a new stack.
	idle chan *claimBatch
	// unsettled counts the held jobs.
	unsettled sync.WaitGroup

	mu sync.Mutex
	// failure is the first error that every other job would also get.
	failure error
}

// run processes jobs until the worker stops, and returns when all of them are settled.
func (p *processor) run() error {
	p.values, p.idle = context.WithoutCancel(p.worker.stopping), make(chan *claimBatch)
	defer close(p.idle)
	var background sync.WaitGroup
	extending, stopExtending := context.WithCancel(context.Background())
	background.Go(func() { p.extendLeases(extending) })

	id := rand.Text()
	awaiting, stopAwaiting := context.WithCancel(p.worker.lastRequests)
	background.Go(func() {
		defer stopAwaiting()
		p.endClaims(awaiting, id)
	})
	err := p.claimJobs(withResponseContext(withLongRunning(p.worker.stopping, 0), awaiting), id)
	stopAwaiting()
	p.stop()
	p.unsettled.Wait()
	stopExtending()
	background.Wait()
	return cmp.Or(err, p.failure)
}

// fail makes Process stop and return err.
func (p *processor) fail(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failure = cmp.Or(p.failure, err)
	p.stop()
}

// claimJobs claims jobs for idle workers until ctx is done.
func (p *processor) claimJobs(ctx context.Context, workerID string) error {
	opts := []ClaimOption{ClaimLease(p.cfg.lease), ClaimConsumer(p.cfg.consumer), ClaimWorker(workerID)}
	// Only the first claim may create the queue, and it does not wait. A claim that outlived a deletion would create the queue
	// again, and finished jobs would run again.
	opened := false
	opts = append(opts, func(c *claim) {
		if opened {
			c.existing, c.wait = true, p.cfg.wait
		}
	})
	for {
		capacity, held := p.held.awaitCapacity(ctx)
		if capacity == 0 {
			return nil
		}
		jobs, err := p.q.Claim(ctx, capacity, opts...)
		opened = opened || err == nil
		switch {
		case ctx.Err() != nil:
			p.releaseUnstarted(jobs)
			return nil
		case err != nil:
			if !pauseToRetry(ctx, err) {
				return unlessDone(ctx, err)
			}
		case len(jobs) > 0:
			p.start(jobs)
		case p.cfg.untilIdle && held == 0:
			return nil
		case p.cfg.untilIdle:
			p.held.awaitChange(ctx) // the result of a held job may make another one ready
		}
	}
}

// endClaims waits until the worker stops, and then makes its claim return, until awaiting is done. Canceling the claim
// instead would strand the jobs of a response that is already in flight: they would wait for their leases to expire, and lose
// an attempt. endClaims returns early if the broker cannot end claims.
func (p *processor) endClaims(awaiting context.Context, workerID string) {
	select {
	case <-p.worker.stopping.Done():
	case <-awaiting.Done():
	}
	for awaiting.Err() == nil {
		if err := p.q.EndClaims(awaiting, workerID); err != nil && !isWaitError(err) {
			tasks.Pause(awaiting, claimGrace)
			return
		}
		tasks.Pause(awaiting, endClaimsInterval)
	}
}

// start runs the handlers for the jobs of one claim.
func (p *processor) start(claimed []Job) {
	jobs := make([]*heldJob, len(claimed))
	batch := &claimBatch{flush: p.ack, unstarted: jobs, receipts: make([]string, 0, len(jobs))}
	for i := range jobs {
		jobs[i] = &heldJob{Job: claimed[i], batch: batch, ctx: lazyContext{parent: p.values}}
	}
	p.held.add(jobs)
	p.unsettled.Add(len(jobs))
	p.addGoroutine(batch)
}

// addGoroutine makes one more goroutine work on a batch. It stays for later batches until Process returns.
func (p *processor) addGoroutine(batch *claimBatch) {
	select {
	case p.idle <- batch:
	default:
		go func() {
			for b := batch; b != nil; b = <-p.idle {
				p.work(b)
			}
		}()
	}
}

func (p *processor) work(batch *claimBatch) {
	j, more := batch.take()
	if more {
		p.addGoroutine(batch)
	}
	for ; j != nil; j, _ = batch.take() {
		p.handle(j, 0)
	}
}

// forget ends the tracking of settled jobs.
func (p *processor) forget(receipts ...string) {
	p.held.remove(receipts...)
	p.unsettled.Add(-len(receipts))
}

// extendLeases extends the leases of all held jobs periodically, until ctx is done. It has no timer while there are none.
func (p *processor) extendLeases(ctx context.Context) {
	interval := min(max(p.cfg.lease/3, time.Millisecond), maxExtendInterval)
	for {
		select {
		case <-p.held.added:
		case <-ctx.Done():
			return
		}
		for next := time.Now().Add(interval); ; {
			tasks.Pause(ctx, time.Until(next))
			next = time.Now().Add(interval)
			receipts := p.held.receipts()
			if len(receipts) == 0 || ctx.Err() != nil {
				break
			}
			for chunk := range slices.Chunk(receipts, MaxClaim) {
				p.extend(ctx, chunk)
			}
		}
	}
}

// extend extends leases, and cancels the handlers of those that have ended.
func (p *processor) extend(ctx context.Context, receipts []string) {
	ctx, cancel := context.WithTimeout(ctx, p.cfg.lease/2)
	defer cancel()
	refused, ok := errors.AsType[*RefusedError](p.q.Extend(ctx, p.cfg.lease, receipts...))
	if !ok {
		return
	}
	for _, receipt := range refused.Receipts {
		if j := p.held.find(receipt); j != nil && j.ctx.Err() == nil {
			settling := j.settling.Load()
			if j.markLost(); !settling {
				p.worker.log.lostLease(&j.Job)
			}
		}
	}
}
