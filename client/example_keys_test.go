package client_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

func ExampleClient_Cache() {
	ctx := context.Background()
	c, stop := open(ctx, "orders")
	defer stop()
	if _, err := c.Admin().CreateTopic(ctx, "sessions", client.TopicConfig{Type: client.TopicCache}); err != nil {
		log.Fatal(err)
	}
	sessions, ada := c.Cache("sessions"), []byte("ada")
	if _, err := sessions.Put(ctx, ada, []byte("online"), client.TTL(time.Hour)); err != nil {
		log.Fatal(err)
	}
	item, found, err := sessions.Get(ctx, ada)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s %v\n", item.Value, found)

	// Two writers update the same version. The second one is rejected.
	_, first := sessions.Put(ctx, ada, []byte("away"), client.IfVersion(item.Version))
	_, second := sessions.Put(ctx, ada, []byte("busy"), client.IfVersion(item.Version))
	fmt.Println(first, status.CodeOf(second))
	// Output:
	// online true
	// <nil> condition_failed
}

// An empty version and a negative TTL are errors. Ignoring them would turn a conditional write into an
// unconditional one, or store a value without an expiry.
func ExampleWriteOption() {
	ctx := context.Background()
	c, stop := open(ctx, "orders")
	defer stop()
	if _, err := c.Admin().CreateTopic(ctx, "sessions", client.TopicConfig{Type: client.TopicCache}); err != nil {
		log.Fatal(err)
	}
	sessions, ada := c.Cache("sessions"), []byte("ada")
	_, err := sessions.Put(ctx, ada, []byte("online"), client.IfVersion(""))
	fmt.Println(err)
	_, err = sessions.Put(ctx, ada, []byte("online"), client.TTL(-time.Second))
	fmt.Println(err)
	fmt.Println(sessions.Delete(ctx, ada, client.TTL(time.Hour)))
	_, err = sessions.Put(ctx, ada, []byte("online"), client.IfAbsent())
	fmt.Println(err)
	// Output:
	// IfVersion requires a non-empty version: use IfAbsent for a key without a value (invalid_argument)
	// TTL must not be negative, got -1s (invalid_argument)
	// a delete cannot set or keep a TTL (invalid_argument)
	// <nil>
}

func ExampleClient_Counter() {
	ctx := context.Background()
	c, stop := open(ctx, "orders")
	defer stop()
	if _, err := c.Admin().CreateTopic(ctx, "visits", client.TopicConfig{Type: client.TopicCounter}); err != nil {
		log.Fatal(err)
	}
	visits := c.Counter("visits")
	for _, delta := range []int64{5, -2} {
		if _, err := visits.Add(ctx, []byte("/home"), delta); err != nil {
			log.Fatal(err)
		}
	}
	fmt.Println(visits.Get(ctx, []byte("/home")))
	// Output: 3 <nil>
}

// Two clerks read the same account history and both append to it. Only the first succeeds. The second reads the
// new events and decides again.
func ExampleClient_AppendIf() {
	ctx := context.Background()
	c, stop := open(ctx, "orders")
	defer stop()
	indexed := client.TopicConfig{Settings: client.TopicSettings{}.KeyIndex(true)}
	if _, err := c.Admin().CreateTopic(ctx, "accounts", indexed); err != nil {
		log.Fatal(err)
	}
	event := func(what string) []record.Record {
		return []record.Record{{Key: []byte("ada"), Value: []byte(what)}}
	}
	known, err := c.AppendIf(ctx, "accounts", event("opened"), client.IfAbsent())
	if err != nil {
		log.Fatal(err)
	}
	_, first := c.AppendIf(ctx, "accounts", event("credited 10"), client.IfVersion(known))
	_, second := c.AppendIf(ctx, "accounts", event("closed"), client.IfVersion(known))
	fmt.Println(first, status.CodeOf(second))

	history, err := c.Fetch(ctx, "accounts", client.FromStart(), client.FilterKey([]byte("ada")))
	if err != nil {
		log.Fatal(err)
	}
	for _, rec := range history.Records {
		fmt.Printf("%s\n", rec.Value)
	}
	_, err = c.AppendIf(ctx, "accounts", event("debited 10"), client.IfVersion(history.Version))
	fmt.Println(err)
	// Output:
	// <nil> condition_failed
	// opened
	// credited 10
	// <nil>
}
