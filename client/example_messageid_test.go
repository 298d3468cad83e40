package client_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"strconv"
	"time"

	"github.com/quirelog/quire/client"
)

func price(job client.Job) int64 {
	cents, _ := strconv.ParseInt(string(job.Value), 10, 64)
	return cents
}

// A worker adds each order to a counter exactly once, although a job may be delivered several times.
func ExampleMessageID() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	c, end := open(ctx, "orders", order("ada", "1200"), order("bob", "500"))
	defer end()
	if _, err := c.Admin().CreateTopic(ctx, "revenue", client.TopicConfig{Type: client.TopicCounter}); err != nil {
		log.Fatal(err)
	}
	revenue := c.Counter("revenue")

	// A first worker adds an order, and fails before it acknowledges the job.
	jobs, err := c.Queue("orders", "billing").Claim(ctx, 1, client.ClaimMaxWait(time.Minute))
	if err == nil {
		_, err = revenue.Add(ctx, []byte("total"), price(jobs[0]), client.MessageID(jobs[0].ID))
	}
	if err = errors.Join(err, c.Queue("orders", "billing").Nack(ctx, 0, jobs[0].Receipt)); err != nil {
		log.Fatal(err)
	}

	go func() {
		defer stop()
		for sum, err := range revenue.Watch(ctx, client.WatchConfig{Retained: true}) {
			if err != nil || sum.Sum >= 1700 {
				fmt.Println(sum.Sum, err)
				return
			}
		}
	}()
	err = c.Queue("orders", "billing").Process(ctx, func(ctx context.Context, job client.Job) error {
		id := cmp.Or(job.OriginalID(), job.ID) // a redriven dead letter keeps its original ID
		_, err := revenue.Add(ctx, []byte("total"), price(job), client.MessageID(id))
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: 1700 <nil>
}
