package client_test

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"time"

	"github.com/quirelog/quire/client"
)

// All readers of a topic see a redriven record again. They recognize it by its original ID.
func ExampleQueue_Redrive() {
	ctx := context.Background()
	c, stop := open(ctx, "orders", order("ann", "1 book"))
	defer stop()
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}

	mail := c.Queue("orders", "mail")
	jobs, err := mail.Claim(ctx, 1, client.ClaimMaxWait(time.Minute))
	check(err)
	check(mail.Reject(ctx, jobs[0].Receipt))
	for letter, err := range mail.DeadLetters(ctx) {
		check(err)
		check(mail.Redrive(ctx, letter.ID))
	}

	jobs, err = c.Queue("orders", "billing").Claim(ctx, 10, client.ClaimMaxWait(time.Minute))
	check(err)
	billed := map[string]bool{}
	for _, job := range jobs {
		id := cmp.Or(job.OriginalID(), job.ID)
		fmt.Printf("%s: billed before: %v\n", job.Value, billed[id])
		billed[id] = true
	}
	// Output:
	// 1 book: billed before: false
	// 1 book: billed before: true
}
