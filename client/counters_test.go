package client_test

import (
	"context"
	"fmt"
	"log"
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// A fixed-window rate limit: each client may log in three times per minute, counted from its first attempt.
func ExampleKeepTTL() {
	ctx := context.Background()
	c, stop := open(ctx, "orders")
	defer stop()
	if _, err := c.Admin().CreateTopic(ctx, "logins", client.TopicConfig{Type: "counter"}); err != nil {
		log.Fatal(err)
	}
	for range 4 {
		n, err := c.Counter("logins").Add(ctx, []byte("ada"), 1, client.TTL(time.Minute), client.KeepTTL())
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(n <= 3)
	}
	// Output:
	// true
	// true
	// true
	// false
}

// A sliding session expiry: each use extends the session, and writers preserve the expiry without knowing it.
func ExampleCache_Touch() {
	ctx := context.Background()
	c, stop := open(ctx, "orders")
	defer stop()
	if _, err := c.Admin().CreateTopic(ctx, "sessions", client.TopicConfig{Type: "cache"}); err != nil {
		log.Fatal(err)
	}
	sessions, ada := c.Cache("sessions"), []byte("ada")
	if _, err := sessions.Put(ctx, ada, []byte("online"), client.TTL(time.Minute)); err != nil {
		log.Fatal(err)
	}
	if _, err := sessions.Touch(ctx, ada, time.Hour); err != nil {
		log.Fatal(err)
	}
	if _, err := sessions.Put(ctx, ada, []byte("away"), client.KeepTTL()); err != nil {
		log.Fatal(err)
	}
	item, _, err := sessions.Get(ctx, ada)
	fmt.Printf("%s, for an hour: %v %v\n", item.Value, time.Until(item.Expires) > 59*time.Minute, err)
	// Output: away, for an hour: true <nil>
}

func TestCounterWatchStartsWithCurrentSums(t *testing.T) {
	c, stop := open(t.Context(), "orders")
	defer stop()
	if _, err := c.Admin().CreateTopic(t.Context(), "n", client.TopicConfig{Type: "counter"}); err != nil {
		t.Fatal(err)
	}
	n := c.Counter("n")
	add := func(key string, delta int64) {
		t.Helper()
		if _, err := n.Add(t.Context(), []byte(key), delta); err != nil {
			t.Fatal(err)
		}
	}
	add("a", 5)
	add("b", 1)
	add("b", 1)
	add("x", 9)
	if err := n.Delete(t.Context(), []byte("x")); err != nil {
		t.Fatal(err)
	}
	var told []string
	for sum, err := range n.Watch(t.Context(), client.WatchConfig{Retained: true}) {
		if err != nil {
			t.Fatal(err)
		}
		told = append(told, fmt.Sprintf("%s %d %v", sum.Key, sum.Sum, sum.Deleted))
		switch len(told) {
		case 2:
			add("a", 1)
		case 3:
			if err := n.Delete(t.Context(), []byte("b")); err != nil {
				t.Fatal(err)
			}
		}
		if len(told) == 4 {
			break
		}
	}
	if want := []string{"a 5 false", "b 2 false", "a 6 false", "b 0 true"}; !slices.Equal(told, want) {
		t.Errorf("%q, want %q", told, want)
	}
	if err := n.Touch(t.Context(), []byte("b"), time.Minute); status.CodeOf(err) != status.KeyNotFound {
		t.Errorf("Touch of a deleted counter = %v, want key_not_found", err)
	}
}
