package main

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
)

// work runs a busy worker until one of its handlers stops it, and returns the values of the jobs that it has handled.
func work(q *client.Queue, cmd *command) ([]string, error) {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	opts := []client.ProcessOption{client.ProcessWorkers(max(cmd.Concurrency, 1))}
	if cmd.Lease.Duration > 0 {
		opts = append(opts, client.ClaimLease(cmd.Lease.Duration))
	}
	var mu sync.Mutex
	var values []string
	random := rand.New(rand.NewPCG(uint64(cmd.ID), 0))
	err := q.Process(ctx, func(_ context.Context, job client.Job) error {
		mu.Lock()
		values = append(values, string(job.Value))
		stops, work := len(values) == cmd.StopAfter, time.Duration(random.Float64()*float64(cmd.WorkMs)*float64(time.Millisecond))
		mu.Unlock()
		if <-time.After(work); stops {
			stop()
		}
		return nil
	}, opts...)
	return values, err
}
