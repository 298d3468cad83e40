package bench

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/devcluster"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// queue writes all records first, and then measures workers that claim and acknowledge them from a queue.
func (r *run) queue(ctx context.Context) error {
	if err := r.failJobs(ctx); err != nil {
		return err
	}
	if err := r.floorBefore(ctx); err != nil {
		return err
	}
	r.progressf("writing %d records", r.Records)
	if _, err := (&load{run: r, records: r.Records, unpaced: true, times: NewLatencies()}).write(ctx); err != nil {
		return err
	}
	if r.result.Errors, _ = r.ledger.Errors(); r.result.Errors > 0 {
		return r.failures()
	}
	if _, err := r.clients[0].Queue(r.names[0], readerName).Alter(ctx, nil); err != nil { // creates the queue
		return err
	}
	if r.Direct && r.cluster != nil {
		if err := r.connectToCoordinator(ctx); err != nil {
			return err
		}
	}
	q := QueueLoad{Settings: r.Settings, Content: r.content, Ledger: r.ledger}
	for i := range r.Workers {
		handle := r.clients[i%len(r.clients)].Queue(r.names[0], readerName)
		var worker WorkQueue = &quireQueue{q: handle}
		if r.Prefetch {
			prefetching := &prefetchingQueue{WorkQueue: worker, spare: &quireQueue{q: handle}}
			defer prefetching.Close()
			worker = prefetching
		}
		q.Queues = append(q.Queues, worker)
	}
	r.progressf("claiming and acknowledging")
	var took time.Duration
	spent, err := r.measureUsage(ctx, func() (err error) {
		if r.Typed {
			took, err = q.workTyped(ctx, r.clients, r.names[0])
		} else {
			took, err = q.Work(ctx)
		}
		return err
	})
	if err != nil {
		return err
	}
	r.count(q.Acked(), took)
	if !r.Typed { // a handler sees neither claims nor acknowledgements
		r.result.Latency = "from claiming records until they are acknowledged"
		if r.Prefetch {
			r.result.Latency = "acknowledging records while claiming the next ones"
		}
		r.result.Quantiles = q.Cycles.Quantiles()
		r.result.QueueTimes = q.Times()
	}
	r.result.Verified = true
	spent()
	return r.floorAfter(ctx)
}

// connectToCoordinator replaces the connections with ones to the node that coordinates the queue.
func (r *run) connectToCoordinator(ctx context.Context) error {
	info, err := r.clients[0].Queue(r.names[0], readerName).Describe(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(r.cluster.nodes, func(n devcluster.Node) bool { return slices.Contains(info.Brokers, n.Name) })
	if i < 0 {
		return status.New(status.Internal, "the queue's coordinator %q is not a node of the cluster", info.Brokers)
	}
	r.progressf("connecting to the coordinator %s", r.cluster.nodes[i].Name)
	r.disconnect()
	r.Addr = r.cluster.nodes[i].Listen
	for range r.Connections {
		if _, err := r.dial(ctx); err != nil {
			return err
		}
	}
	return nil
}

// QueueTimes reports the latency of claims.
type QueueTimes struct {
	ClaimP50  float64 `json:"claim_p50_us"`
	ClaimP99  float64 `json:"claim_p99_us"`
	ClaimP999 float64 `json:"claim_p999_us"`
	ClaimMax  float64 `json:"claim_max_us"`
	// Left is the number of records still in the queue at the end.
	Left uint64 `json:"left"`
}

// WorkQueue is one worker's handle on a queue.
type WorkQueue interface {
	// Claim returns up to n records, or none if the queue has none available.
	Claim(ctx context.Context, n int) ([]record.Record, error)
	// Ack acknowledges the records of the previous claim.
	Ack(ctx context.Context) error
	// Depth returns the number of unacknowledged records in the queue.
	Depth(ctx context.Context) (uint64, error)
}

// quireQueue implements WorkQueue for Quire.
type quireQueue struct {
	q        *client.Queue
	wait     time.Duration
	receipts []string
}

func (q *quireQueue) Claim(ctx context.Context, n int) ([]record.Record, error) {
	jobs, err := q.q.Claim(ctx, n, client.ClaimMaxWait(q.wait))
	q.receipts = q.receipts[:0]
	recs := make([]record.Record, len(jobs))
	for i, job := range jobs {
		recs[i] = job.Record
		q.receipts = append(q.receipts, job.Receipt)
	}
	return recs, err
}

func (q *quireQueue) Ack(ctx context.Context) error { return q.q.Ack(ctx, q.receipts...) }

func (q *quireQueue) Depth(ctx context.Context) (uint64, error) {
	info, err := q.q.Describe(ctx)
	return info.Depth, err
}

// prefetchingQueue is a WorkQueue that claims the next records while it acknowledges the previous ones. It alternates
// between two handles, because each remembers one claim. All calls must have the same context.
type prefetchingQueue struct {
	WorkQueue
	spare WorkQueue
	// size is the number of records that the caller last asked for, and next holds the records claimed in advance.
	size int
	next []record.Record
	// start requests the next claim, and claimed receives its result.
	start   chan struct{}
	claimed chan error
}

func (q *prefetchingQueue) Claim(ctx context.Context, n int) (recs []record.Record, err error) {
	if recs, q.next, q.size = q.next, nil, n; len(recs) > 0 {
		return recs, nil
	}
	return q.WorkQueue.Claim(ctx, n)
}

func (q *prefetchingQueue) Ack(ctx context.Context) error {
	if q.start == nil {
		q.start, q.claimed = make(chan struct{}, 1), make(chan error, 1)
		go q.claimAhead(ctx)
	}
	q.start <- struct{}{}
	err := errors.Join(q.WorkQueue.Ack(ctx), <-q.claimed)
	q.WorkQueue, q.spare = q.spare, q.WorkQueue
	return err
}

// claimAhead makes one claim for each acknowledgement, until Close. A new goroutine would have to grow its stack each time.
func (q *prefetchingQueue) claimAhead(ctx context.Context) {
	defer close(q.claimed)
	for range q.start {
		var err error
		q.next, err = q.spare.Claim(ctx, q.size)
		q.claimed <- err
	}
}

// Close ends the goroutine that claims.
func (q *prefetchingQueue) Close() {
	if q.start != nil {
		close(q.start)
		<-q.claimed
	}
}

// QueueLoad drains a queue and verifies that no record is delivered twice.
type QueueLoad struct {
	// Settings supplies Batch and, optionally, Rate and Duration.
	Settings
	// Queues holds one handle per worker.
	Queues []WorkQueue
	// Content and Ledger describe the records that were written to the queue.
	Content *Content
	Ledger  *Ledger
	// Cycles holds the latencies of claim plus acknowledgement, measured at a fixed rate from the claim's
	// scheduled time. Claims holds the latencies of the claims alone.
	Cycles, Claims *Latencies

	began time.Time
	mu    sync.Mutex
	// delivered and acked are sets of sequence numbers, indexed by writer.
	delivered, acked   []bitmap
	nDelivered, nAcked uint64
	over               time.Time // time of the last acknowledgement
}

// Work runs the workers until the queue is empty or Duration has passed, and returns the elapsed time.
func (l *QueueLoad) Work(ctx context.Context) (time.Duration, error) {
	l.Cycles, l.Claims = NewLatencies(), NewLatencies()
	return l.runWorkers(ctx, l.work)
}

// runWorkers calls work for each worker, and checks the queue's depth before and after.
func (l *QueueLoad) runWorkers(ctx context.Context, work func(ctx context.Context, worker int) error) (time.Duration, error) {
	l.delivered, l.acked = make([]bitmap, l.Content.plan.Workers), make([]bitmap, l.Content.plan.Workers)
	if err := l.checkDepth(ctx); err != nil {
		return 0, err
	}
	working, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var workers sync.WaitGroup
	l.began = time.Now()
	l.over = l.began
	for i := range l.Queues {
		workers.Go(func() {
			if err := work(working, i); err != nil {
				cancel(err)
			}
		})
	}
	workers.Wait()
	if err := context.Cause(working); err != nil {
		return 0, err
	}
	return l.over.Sub(l.began), l.checkDepth(ctx)
}

// Acked counts the records that were acknowledged.
func (l *QueueLoad) Acked() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.nAcked
}

// Times summarizes the claim latencies.
func (l *QueueLoad) Times() *QueueTimes {
	q := l.Claims.Quantiles()
	return &QueueTimes{q.P50, q.P99, q.P999, q.Max, l.Ledger.Acked() - l.Acked()}
}

// checkDepth verifies that the queue's depth equals the records written minus the records consumed. No request
// may be in flight.
func (l *QueueLoad) checkDepth(ctx context.Context) error {
	depth, err := l.Queues[0].Depth(ctx)
	if want := l.Ledger.Acked() - l.Acked() + l.Retries; err == nil && depth != want {
		err = violation("the queue has %d records, want %d", depth, want)
	}
	return err
}

// work runs one worker.
func (l *QueueLoad) work(ctx context.Context, worker int) error {
	q, pace := l.Queues[worker], paceOf(worker, len(l.Queues), l.Rate/float64(l.Batch))
	got := time.Now()
	for n := uint64(0); l.more(); n++ {
		at, ok := pace.wait(ctx.Done(), n, time.Since(l.began))
		if !ok || l.Duration > 0 && at >= l.Duration {
			return nil
		}
		claimed := time.Now()
		recs, err := q.Claim(ctx, l.Batch)
		if err != nil {
			return err
		}
		if len(recs) == 0 { // other workers hold the last records, or the queue is stuck
			if time.Since(got) > stallTimeout {
				return status.New(status.Unavailable, "the queue delivered no records for %s", stallTimeout)
			}
			time.Sleep(time.Millisecond)
			continue
		}
		got = time.Now()
		l.Claims.Add(worker, got.Sub(claimed))
		ids, err := l.take(recs)
		if err != nil {
			return err
		}
		if err := q.Ack(ctx); err != nil {
			return err
		}
		l.Cycles.Add(worker, l.markAcked(ids).Sub(l.began)-at)
	}
	return nil
}

// more reports whether any records have not been delivered yet.
func (l *QueueLoad) more() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.nDelivered < l.Ledger.Acked()
}

// take verifies claimed records. A redelivery is an error, because workers acknowledge long before a lease
// expires.
func (l *QueueLoad) take(recs []record.Record) ([]ID, error) {
	ids := make([]ID, len(recs))
	for i, rec := range recs {
		id, _, err := recognize(l.Content, l.Ledger, rec.Key, rec.Value)
		if err != nil {
			return nil, err
		}
		ids[i] = id
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range ids {
		if err := l.markDelivered(id); err != nil {
			return nil, err
		}
	}
	return ids, nil
}

// markDelivered returns an error if the record was delivered before. The caller must hold l.mu.
func (l *QueueLoad) markDelivered(id ID) error {
	switch {
	case l.acked[id.Worker].has(id.N):
		return violation("record %d of worker %d was delivered after it was acknowledged", id.N, id.Worker)
	case l.delivered[id.Worker].has(id.N):
		return violation("record %d of worker %d was delivered to two consumers", id.N, id.Worker)
	}
	l.delivered[id.Worker].set(id.N)
	l.nDelivered++
	return nil
}

// markAcked marks records as acknowledged and returns the current time.
func (l *QueueLoad) markAcked(ids []ID) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range ids {
		l.acked[id.Worker].set(id.N)
	}
	l.nAcked += uint64(len(ids))
	l.over = time.Now()
	return l.over
}
