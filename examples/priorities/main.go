// Priorities is a worker that prefers urgent jobs to bulk jobs, without starving those.
//
//	quire topic create urgent
//	quire topic create bulk
//	go run ./priorities
//
// Each priority is a topic with a queue. While both have a backlog, every fifth job is a bulk job. While one is empty,
// the other gets the whole worker. For more throughput, call work in several goroutines or programs.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/quirelog/quire/client"
)

const (
	bulkEvery = 5
	// idleWait is how long an idle worker waits for an urgent job before it checks for a bulk job again.
	idleWait   = time.Second
	retryDelay = 10 * time.Second
	// The lease outlasts the job's timeout, so it needs no extension.
	jobTimeout = 30 * time.Second
	lease      = 2 * jobTimeout
)

type handler func(context.Context, client.Job) error

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	c, err := client.Dial(ctx, os.Getenv("QUIRE_ADDR"))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	work(ctx, c.Queue("urgent", "workers"), c.Queue("bulk", "workers"), func(_ context.Context, job client.Job) error {
		_, err := fmt.Printf("%s\n", job.Value)
		return err
	})
}

// work handles one job at a time until ctx is done.
func work(ctx context.Context, urgent, bulk *client.Queue, handle handler) {
	for turn := 1; ctx.Err() == nil; turn++ {
		first, second := urgent, bulk
		if turn%bulkEvery == 0 {
			first, second = bulk, urgent
		}
		if !runOne(ctx, first, 0, handle) && !runOne(ctx, second, 0, handle) {
			runOne(ctx, urgent, idleWait, handle)
		}
	}
}

// runOne waits up to wait for a job and handles it. It reports whether there was one. A queue that fails counts as empty,
// so that the other one is still served.
func runOne(ctx context.Context, q *client.Queue, wait time.Duration, handle handler) bool {
	jobs, err := q.Claim(ctx, 1, client.ClaimLease(lease), client.ClaimMaxWait(wait))
	if err != nil && ctx.Err() == nil {
		log.Printf("claim: %v", err)
		time.Sleep(wait)
	}
	if len(jobs) == 0 {
		return false
	}
	job := jobs[0]
	ctx = context.WithoutCancel(ctx) // a shutdown lets the job finish
	limited, cancel := context.WithTimeout(ctx, jobTimeout)
	defer cancel()
	if err = handle(limited, job); err != nil {
		err = job.Nack(ctx, err.Error(), retryDelay)
	} else {
		err = job.Ack(ctx)
	}
	if err != nil {
		log.Printf("job %s may be delivered again: %v", job.ID, err)
	}
	return true
}
