package client_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
)

// A cache watch yields each change once, in key order, while ranges are split and merged.
func TestWatchCrossesSplitsAndMerges(t *testing.T) {
	r := startBroker(t)
	c := r.client()
	if _, err := c.Admin().CreateTopic(t.Context(), "numbers", client.TopicConfig{Type: "cache"}); err != nil {
		t.Fatal(err)
	}
	cache := c.Cache("numbers")
	const keys, puts = 7, 700
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	told, next := 0, [keys]int{}
	began, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		for change, err := range r.client().Cache("numbers").Watch(ctx, client.WatchConfig{Retained: true}) {
			switch {
			case err != nil:
				ended <- err
				return
			case change.Kind == client.ResyncEnd:
				close(began)
			case change.Kind == client.ValuePut:
				key, n := 0, 0
				if _, err := fmt.Sscan(string(change.Item.Key)+" "+string(change.Item.Value), &key, &n); err != nil || n != next[key] {
					ended <- fmt.Errorf("change %d of key %d, due is %d, %w", n, key, next[key], err)
					return
				}
				next[key]++
				told++
			}
			if told == puts {
				ended <- nil
				return
			}
		}
	}()
	<-began
	for i := range puts {
		if _, err := cache.Put(t.Context(), fmt.Append(nil, i%keys), fmt.Append(nil, i/keys)); err != nil {
			t.Fatal(err)
		}
		if i%50 == 49 {
			r.splitOrMerge(i / 50)
		}
	}
	if err := <-ended; err != nil {
		t.Errorf("after %d changes: %v", told, err)
	}
}
