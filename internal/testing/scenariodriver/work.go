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
	err := q.Process(ctx, func(_ context.Context, job client.Job) error {
		mu.Lock()
		values = append(values, string(job.Value))
		stops := len(values) == cmd.StopAfter
		mu.Unlock()
		if <-time.After(rand.N(time.Duration(cmd.WorkMs)*time.Millisecond + 1)); stops {
			stop()
		}
		return nil
	}, opts...)
	return values, err
}
