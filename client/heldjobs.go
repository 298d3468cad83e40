package client

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
)

// heldJob is a job that Queue.Process has claimed, until the queue has its result.
type heldJob struct {
	Job
	// ctx is canceled when the lease is found to have ended.
	ctx lazyContext
	// settling is set once the result may have reached the queue. From then on, a refused extension proves no loss.
	settling atomic.Bool
	// call is the latest call of the handler. Its context is not derived from ctx, which would cost more than a short handler.
	call  atomic.Pointer[handlerCall]
	batch *claimBatch
}

// markLost records that the lease has ended, and cancels the handler.
func (j *heldJob) markLost() {
	j.ctx.cancel()
	if c := j.call.Load(); c != nil {
		c.ctx.cancel()
	}
}

// heldJobs tracks the jobs of one Process call, and decides how many more it may claim. It is safe for concurrent use.
//
// A job occupies a worker from its claim until freeWorkers, and is held until remove. Acknowledgements are in flight in
// between. A claim must find an idle worker for each job, so that no job waits in the client. It must also keep the held jobs
// within twice the number of workers, so that a broker that takes no acknowledgements stops the work.
type heldJobs struct {
	workers int
	// changed is signaled when the capacity may have grown, and added when a job is added.
	changed, added chan struct{}

	mu   sync.Mutex
	busy int
	jobs map[string]*heldJob // keyed by receipt
}

func newHeldJobs(workers int) *heldJobs {
	return &heldJobs{workers: workers, changed: make(chan struct{}, 1), added: make(chan struct{}, 1), jobs: map[string]*heldJob{}}
}

// awaitCapacity returns how many jobs may be claimed, and how many are held. It returns no capacity only if ctx is done.
func (h *heldJobs) awaitCapacity(ctx context.Context) (capacity, held int) {
	for ctx.Err() == nil {
		h.mu.Lock()
		held = len(h.jobs)
		capacity = min(h.workers-h.busy, 2*h.workers-held)
		h.mu.Unlock()
		if capacity > 0 {
			return capacity, held
		}
		h.awaitChange(ctx)
	}
	return 0, held
}

// awaitChange waits until a worker was freed or a job removed since the last call, or ctx is done.
func (h *heldJobs) awaitChange(ctx context.Context) {
	select {
	case <-h.changed:
	case <-ctx.Done():
	}
}

func (h *heldJobs) add(jobs []*heldJob) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.busy += len(jobs)
	for _, j := range jobs {
		h.jobs[j.Receipt] = j
	}
	signal(h.added)
}

func (h *heldJobs) freeWorkers(n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.busy -= n
	signal(h.changed)
}

func (h *heldJobs) remove(receipts ...string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range receipts {
		delete(h.jobs, r)
	}
	signal(h.changed)
}

func (h *heldJobs) receipts() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Keys(h.jobs))
}

// find returns the job with the given receipt, or nil if it is no longer held.
func (h *heldJobs) find(receipt string) *heldJob {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.jobs[receipt]
}
