package bench

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

const (
	// retryDelay outlasts any run.
	retryDelay = 365 * 24 * time.Hour
	// failingWorkers is the number of claims at a time, and failingBatch their size. Each job needs a nack of its own.
	failingWorkers, failingBatch = 8, 32
)

// failJobs leaves Retries jobs in the queue that wait for a retry. Each has another error of the maximum size.
func (r *run) failJobs(ctx context.Context) error {
	if r.Retries == 0 {
		return nil
	}
	r.progressf("failing %d jobs", r.Retries)
	producer := r.clients[0].NewProducer(r.names[0])
	var err error
	for n := uint64(0); n < r.Retries && err == nil; n++ {
		err = producer.Send(ctx, record.Record{Value: make([]byte, r.Payload)}, nil)
	}
	if err := cmp.Or(err, producer.Close(ctx)); err != nil {
		return err
	}
	var failed atomic.Uint64
	workers, ctx := errgroup.WithContext(ctx)
	for i := range failingWorkers {
		q := r.clients[i%len(r.clients)].Queue(r.names[0], readerName)
		workers.Go(func() error {
			for progress, at := uint64(0), time.Now(); progress < r.Retries; {
				n, err := failBatch(ctx, q)
				if err != nil {
					return err
				}
				if total := failed.Add(n); total > progress {
					progress, at = total, time.Now()
				} else if time.Since(at) > stallTimeout {
					return status.New(status.Unavailable, "the queue delivered no records for %s", stallTimeout)
				}
			}
			return nil
		})
	}
	return workers.Wait()
}

// failBatch claims and nacks some jobs, and returns their number.
func failBatch(ctx context.Context, q *client.Queue) (uint64, error) {
	jobs, err := q.Claim(ctx, failingBatch, client.ClaimMaxWait(50*time.Millisecond), client.ClaimLease(time.Hour))
	if err != nil {
		return 0, err
	}
	var nacks errgroup.Group
	for _, job := range jobs {
		nacks.Go(func() error {
			random := make([]byte, base64.StdEncoding.DecodedLen(queue.MaxReason))
			_, _ = rand.Read(random) // never fails
			return job.Nack(ctx, base64.StdEncoding.EncodeToString(random), retryDelay)
		})
	}
	return uint64(len(jobs)), nacks.Wait()
}
