package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os/signal"
	"syscall"

	"github.com/quirelog/quire/client"
)

// A worker reads orders as a member of the group "billing" until Ctrl-C. After a restart it resumes from the
// group's committed position. Several such workers can run at once.
func ExampleGroup_Join() {
	background := context.Background()
	c, stop := open(background, "orders", order("ann", "1 book"), order("bob", "2 pens"), order("ann", "3 cups"))
	defer stop()

	work := func(most int) error {
		ctx, interrupt := signal.NotifyContext(background, syscall.SIGINT, syscall.SIGTERM)
		defer interrupt()
		m, err := c.Group("orders", "billing").Join(ctx)
		if err != nil {
			return err
		}
		defer m.Close() // leave the group, so that other members take over immediately
		for done := 0; ; {
			recs, err := m.PollMax(ctx, most) // also commits the records of the previous poll
			var gap *client.GapError
			switch {
			case errors.As(err, &gap):
				log.Print(gap) // retention took records that nobody had read
			case errors.Is(err, context.Canceled):
				return nil
			case err != nil:
				return err
			}
			for _, rec := range recs {
				fmt.Printf("%s: %s\n", rec.Key, rec.Value)
			}
			if done += len(recs); done == most {
				interrupt() // simulate Ctrl-C
			}
		}
	}
	for _, most := range []int{2, 1} {
		fmt.Println("the worker starts")
		if err := work(most); err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// the worker starts
	// ann: 1 book
	// bob: 2 pens
	// the worker starts
	// ann: 3 cups
}

// Records that were processed but not committed are redelivered. Their IDs reveal the duplicates.
func ExampleMember_RecordID() {
	ctx := context.Background()
	c, stop := open(ctx, "orders", order("ann", "1 book"))
	defer stop()
	paid := map[string]bool{} // in practice a table, updated in the same transaction as the work
	for range 2 {
		m, err := c.Group("orders", "billing").Join(ctx)
		if err != nil {
			log.Fatal(err)
		}
		recs, err := m.Poll(ctx)
		if err != nil {
			log.Fatal(err)
		}
		for i, rec := range recs {
			if id := m.RecordID(i); paid[id] {
				fmt.Printf("%s was paid for\n", rec.Value)
			} else {
				fmt.Printf("pay for %s\n", rec.Value)
				paid[id] = true
			}
		}
		if err := m.Close(); err != nil { // close without committing
			log.Fatal(err)
		}
	}
	// Output:
	// pay for 1 book
	// 1 book was paid for
}

func ExampleCache_Watch() {
	ctx := context.Background()
	c, stop := open(ctx, "orders")
	defer stop()
	if _, err := c.Admin().CreateTopic(ctx, "sessions", client.TopicConfig{Type: client.TopicCache}); err != nil {
		log.Fatal(err)
	}
	sessions := c.Cache("sessions")
	put := func(user, state string) {
		if _, err := sessions.Put(ctx, []byte(user), []byte(state)); err != nil {
			log.Fatal(err)
		}
	}
	put("ada", "online")
	for change, err := range sessions.Watch(ctx, client.WatchConfig{Retained: true}) {
		if err != nil {
			log.Fatal(err) // after a GapError, watch again to get the current values
		}
		fmt.Printf("%v %q %q\n", change.Kind, change.Item.Key, change.Item.Value)
		switch {
		case change.Kind == client.ResyncEnd:
			put("bob", "online")
		case string(change.Item.Key) == "bob" && change.Kind == client.ValuePut:
			if err := sessions.Delete(ctx, []byte("bob")); err != nil {
				log.Fatal(err)
			}
		}
		if change.Kind == client.ValueDeleted {
			break
		}
	}
	// Output:
	// resync-begin "" ""
	// put "ada" "online"
	// resync-end "" ""
	// put "bob" "online"
	// deleted "bob" ""
}

func ExampleGroup_Process() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	c, stop := open(ctx, "orders", order("ada", "book"), order("bob", "lamp"), order("ada", "pen"))
	defer stop()
	billing := c.Group("orders", "billing")
	err := billing.Process(ctx, func(_ context.Context, rec client.GroupRecord) error {
		fmt.Printf("%s: %s\n", rec.Key, rec.Value)
		if string(rec.Value) == "lamp" {
			cancel() // Process commits this record and returns
		}
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	d, err := billing.Describe(context.Background())
	fmt.Println("left:", d.Lag.Records, err)
	// Output:
	// ada: book
	// bob: lamp
	// left: 1 <nil>
}
