package client_test

import (
	"context"
	"errors"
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

func TestWatchOfLogReportsRemovedValues(t *testing.T) {
	r := startBroker(t)
	c := r.client()
	if _, err := c.Admin().CreateTopic(t.Context(), "log", client.TopicConfig{Settings: map[string]string{"key-index": "true"}}); err != nil {
		t.Fatal(err)
	}
	log := c.Cache("log")
	put := func(key string) {
		if _, err := log.Put(t.Context(), []byte(key), nil); err != nil {
			t.Fatal(err)
		}
	}
	// events returns what a watch yields after its snapshot, while act runs and until the key "last" is written.
	events := func(act func()) (got []string) {
		began := false
		for change, err := range log.Watch(t.Context(), client.WatchConfig{Retained: true}) {
			switch gap := (*client.GapError)(nil); {
			case errors.As(err, &gap):
				got = append(got, "gap "+gap.Reason)
			case err != nil:
				t.Fatal(err)
			case change.Kind == client.ResyncEnd:
				began = true
				act()
				put("last")
			case began && string(change.Item.Key) == "last":
				return got
			}
		}
		return got
	}
	put("old")
	end, err := c.Fetch(t.Context(), "log", client.FromEnd())
	if err != nil {
		t.Fatal(err)
	}
	trim := func() {
		if _, err := c.Admin().TrimTopic(t.Context(), "log", client.FromCursor(end.Cursor)); err != nil {
			t.Fatal(err)
		}
	}
	if got := events(trim); !slices.Equal(got, []string{"gap trim"}) {
		t.Errorf("after a trim: %q", got)
	}
	if got := events(r.restart); got != nil {
		t.Errorf("after a reconnect: %q", got)
	}
}
