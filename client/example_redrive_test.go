package client_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/quirelog/quire/client"
)

// A redriven job returns to its own queue. The other queues of the topic receive it only once.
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

	for _, name := range []string{"mail", "billing"} {
		jobs, err = c.Queue("orders", name).Claim(ctx, 10, client.ClaimMaxWait(time.Minute))
		check(err)
		for _, job := range jobs {
			fmt.Printf("%s: %s, redriven: %v\n", name, job.Value, job.Redriven)
		}
	}
	// Output:
	// mail: 1 book, redriven: true
	// billing: 1 book, redriven: false
}
