package client_test

import (
	"context"
	"fmt"
	"log"

	"github.com/quirelog/quire/client"
)

// A member learns that its last batch was not committed. Here a reset of the group fences it; a network outage
// that outlasts its session has the same effect.
func ExampleOnFenced() {
	ctx := context.Background()
	c, stop := open(ctx, "orders", order("ann", "1 book"), order("bob", "2 pens"))
	defer stop()

	m, err := c.Group("orders", "billing").Join(ctx, client.OnFenced(func(f client.Fenced) {
		fmt.Printf("fenced: %d records were not committed\n", f.Uncommitted)
	}))
	if err != nil {
		log.Fatal(err)
	}
	defer m.Close()
	poll := func() {
		recs, err := m.PollMax(ctx, 2)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("polled %d records\n", len(recs))
	}

	poll()
	if _, err := c.Group("orders", "billing").Reset(ctx, client.FromStart()); err != nil {
		log.Fatal(err)
	}
	poll()
	// Output:
	// polled 2 records
	// fenced: 2 records were not committed
	// polled 2 records
}
