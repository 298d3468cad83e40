package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/quirelog/quire/client"
)

func send(_ context.Context, job client.Job) error {
	if len(job.Key) == 0 {
		return client.ErrReject // a retry cannot succeed
	}
	fmt.Printf("to %s: %s\n", job.Key, job.Value)
	return nil
}

func ExampleQueue_Process() {
	ctx, stop := context.WithCancel(context.Background())
	c, end := open(ctx, "mails", order("ada", "welcome"), order("bob", "invoice"), order("", "to nobody"))
	defer end()
	left := 3
	err := c.Queue("mails", "sender").Process(ctx, func(ctx context.Context, job client.Job) error {
		if left--; left == 0 {
			stop() // Process waits for the running handlers
		}
		return send(ctx, job)
	})
	fmt.Println("ended:", err)
	// Output:
	// to ada: welcome
	// to bob: invoice
	// ended: <nil>
}

func ExampleQueue_Claim() {
	ctx := context.Background()
	c, end := open(ctx, "mails", order("ada", "welcome"))
	defer end()
	mails := c.Queue("mails", "sender")
	jobs, err := mails.Claim(ctx, 10, client.ClaimLease(time.Minute), client.ClaimMaxWait(time.Second))
	if err != nil {
		log.Fatal(err)
	}
	for _, job := range jobs {
		fmt.Printf("%s, attempt %d: %v\n", job.Value, job.Attempt, job.Ack(ctx))
	}
	// The error lists the receipts whose leases have already ended.
	var refused *client.RefusedError
	fmt.Println(errors.As(jobs[0].Nack(ctx, "too late", 0), &refused))
	// Output:
	// welcome, attempt 1: <nil>
	// true
}
