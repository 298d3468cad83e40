package client_test

import (
	"context"
	"slices"
	"testing"

	"github.com/quirelog/quire/client"
)

// A watch yields the current value and then each change exactly once, including the first.
func TestWatchYieldsCurrentValueAndChanges(t *testing.T) {
	c, stop := open(t.Context(), "orders")
	defer stop()
	if _, err := c.Admin().CreateTopic(t.Context(), "c", client.TopicConfig{Type: "cache"}); err != nil {
		t.Fatal(err)
	}
	cache, key := c.Cache("c"), []byte("k")
	put := func(values ...string) {
		for _, v := range values {
			if _, err := cache.Put(t.Context(), key, []byte(v)); err != nil {
				t.Fatal(err)
			}
		}
	}
	put("0", "1")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var told []string
	for change, err := range cache.Watch(ctx, client.WatchConfig{Retained: true}) {
		if err != nil {
			t.Fatal(err)
		}
		told = append(told, change.Kind.String()+" "+string(change.Item.Value))
		if change.Kind == client.ResyncEnd {
			put("2", "3")
		}
		if string(change.Item.Value) == "3" {
			break
		}
	}
	if want := []string{"resync-begin ", "put 1", "resync-end ", "put 2", "put 3"}; !slices.Equal(told, want) {
		t.Errorf("%q, want %q", told, want)
	}
}
