package bench

import (
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// queue measures workers that share a work queue: each claims records that were written
// before, and acknowledges them.
func (r *run) queue(ctx context.Context) error {
	if err := r.floorBefore(ctx); err != nil {
		return err
	}
	r.tell("writing %d records", r.Records)
	if _, err := (&load{run: r, records: r.Records, unpaced: true, times: NewLatencies()}).write(ctx); err != nil {
		return err
	}
	if r.result.Errors, _ = r.ledger.Errors(); r.result.Errors > 0 {
		return r.failures()
	}
	q := QueueLoad{Settings: r.Settings, Content: r.content, Ledger: r.ledger}
	for i := range r.Workers {
		q.Queues = append(q.Queues, &quireQueue{q: r.clients[i%len(r.clients)].Queue(r.names[0], readerName)})
	}
	if _, err := r.clients[0].Queue(r.names[0], readerName).Set(ctx, nil); err != nil { // makes it
		return err
	}
	r.tell("claiming and acknowledging")
	var took time.Duration
	spent, err := r.spend(ctx, func() (err error) {
		took, err = q.Work(ctx)
		return err
	})
	if err != nil {
		return err
	}
	r.count(q.Acked(), took)
	r.result.Latency = "from claiming records until they are acknowledged"
	r.result.Quantiles = q.Cycles.Quantiles()
	r.result.QueueTimes = q.Times()
	r.result.Verified = true
	spent()
	return r.floorAfter(ctx)
}

// QueueTimes are those of the claims of a queue.
type QueueTimes struct {
	ClaimP50  float64 `json:"claim_p50_us"`
	ClaimP99  float64 `json:"claim_p99_us"`
	ClaimP999 float64 `json:"claim_p999_us"`
	ClaimMax  float64 `json:"claim_max_us"`
	// Left is how many records the queue still had at the end.
	Left uint64 `json:"left"`
}

// WorkQueue is a queue as one worker reaches it.
type WorkQueue interface {
	// Claim gives up to n records; none says that there is none now.
	Claim(ctx context.Context, n int) ([]record.Record, error)
	// Ack settles what the claim before gave, for good.
	Ack(ctx context.Context) error
	// Depth counts the records of the queue that are not settled.
	Depth(ctx context.Context) (uint64, error)
}

// quireQueue is Quire's.
type quireQueue struct {
	q        *client.Queue
	wait     time.Duration
	receipts []string
}

func (q *quireQueue) Claim(ctx context.Context, n int) ([]record.Record, error) {
	jobs, err := q.q.Claim(ctx, n, client.WaitFor(q.wait))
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

// QueueLoad empties a queue, and checks what it hands out: each record once.
type QueueLoad struct {
	// Settings have the Batch, and the Rate and the Duration, if there are to be any.
	Settings
	// Queues has one for each worker.
	Queues []WorkQueue
	// Content and Ledger are those of the records that the queue has.
	Content *Content
	Ledger  *Ledger
	// Cycles are the times of claims and acknowledgements together, which at a fixed rate
	// count from when the claim was due. Claims are those of the claims alone.
	Cycles, Claims *Latencies

	began time.Time
	mu    sync.Mutex
	// handed and acked are the records, by their writers.
	handed, acked   []bitmap
	nHanded, nAcked uint64
	over            time.Time // of the last acknowledgement
}

// Work has the workers claim and acknowledge until all is done or the time is over. It says how
// long that took.
func (l *QueueLoad) Work(ctx context.Context) (time.Duration, error) {
	l.Cycles, l.Claims = NewLatencies(), NewLatencies()
	l.handed, l.acked = make([]bitmap, l.Content.plan.Workers), make([]bitmap, l.Content.plan.Workers)
	if err := l.hasAll(ctx); err != nil {
		return 0, err
	}
	working, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var workers sync.WaitGroup
	l.began = time.Now()
	l.over = l.began
	for i := range l.Queues {
		workers.Go(func() {
			if err := l.work(working, i); err != nil {
				cancel(err)
			}
		})
	}
	workers.Wait()
	if err := context.Cause(working); err != nil {
		return 0, err
	}
	return l.over.Sub(l.began), l.hasAll(ctx)
}

// Acked counts the records that were acknowledged.
func (l *QueueLoad) Acked() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.nAcked
}

// Times sums up the claims.
func (l *QueueLoad) Times() *QueueTimes {
	q := l.Claims.Quantiles()
	return &QueueTimes{q.P50, q.P99, q.P999, q.Max, l.Ledger.Acked() - l.Acked()}
}

// hasAll says whether the queue has what was written and not acknowledged, when nothing is in
// flight.
func (l *QueueLoad) hasAll(ctx context.Context) error {
	depth, err := l.Queues[0].Depth(ctx)
	if want := l.Ledger.Acked() - l.Acked(); err == nil && depth != want {
		err = broken("the queue has %d records, and not %d", depth, want)
	}
	return err
}

// work is what one worker does.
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
		if len(recs) == 0 { // others have the last ones, or there is something wrong
			if time.Since(got) > patience {
				return status.New(status.Unavailable, "the queue has handed out nothing for %s", patience)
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
		l.Cycles.Add(worker, l.settle(ids).Sub(l.began)-at)
	}
	return nil
}

// more says whether there are records that nobody was given yet.
func (l *QueueLoad) more() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.nHanded < l.Ledger.Acked()
}

// take checks records that were handed out. They come a second time only if their lease has
// ended, for which no worker leaves them enough time.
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
		switch {
		case l.acked[id.Worker].has(id.N):
			return nil, broken("record %d of worker %d was handed out after it was acknowledged", id.N, id.Worker)
		case l.handed[id.Worker].has(id.N):
			return nil, broken("record %d of worker %d was handed out to two", id.N, id.Worker)
		}
		l.handed[id.Worker].set(id.N)
		l.nHanded++
	}
	return ids, nil
}

// settle notes that records were acknowledged just now.
func (l *QueueLoad) settle(ids []ID) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range ids {
		l.acked[id.Worker].set(id.N)
	}
	l.nAcked += uint64(len(ids))
	l.over = time.Now()
	return l.over
}
