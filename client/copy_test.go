package client_test

import (
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// Reading a cache as a stream and writing the records to another cache copies it, including deletions and
// expiry times.
func TestCacheCanBeCopiedFromStream(t *testing.T) {
	ctx := t.Context()
	c, stop := open(ctx, "orders")
	defer stop()
	for _, name := range []string{"from", "to"} {
		if _, err := c.Admin().CreateTopic(ctx, name, client.TopicConfig{Type: "cache"}); err != nil {
			t.Fatal(err)
		}
	}
	from, to := c.Cache("from"), c.Cache("to")
	for _, key := range []string{"deleted", "empty", "short"} {
		var opts []client.WriteOption
		if key == "short" {
			opts = append(opts, client.TTL(time.Hour))
		}
		if _, err := from.Put(ctx, []byte(key), nil, opts...); err != nil {
			t.Fatal(err)
		}
	}
	if err := from.Delete(ctx, []byte("deleted")); err != nil {
		t.Fatal(err)
	}
	first := record.Record{Key: []byte("first"), Time: time.Unix(0, 0).UTC()}
	if _, err := c.Produce(ctx, "from", first); err != nil {
		t.Fatal(err)
	}
	r, err := c.Read(ctx, "from", client.FromStart())
	if err != nil {
		t.Fatal(err)
	}
	for rec, err := range r.All() {
		if err != nil {
			t.Fatal(err)
		}
		if string(rec.Key) == "first" && !rec.Time.Equal(first.Time) {
			t.Errorf("record dated 1970 was copied with time %v", rec.Time)
		}
		if _, err := c.Produce(ctx, "to", rec); err != nil {
			t.Fatal(err)
		}
	}
	for _, key := range []string{"deleted", "empty", "short", "first"} {
		want, there, err := from.Get(ctx, []byte(key))
		if err != nil {
			t.Fatal(err)
		}
		got, found, err := to.Get(ctx, []byte(key))
		if err != nil || found != there || !got.Expires.Equal(want.Expires) {
			t.Errorf("%s is %+v, %v in the copy, want %+v, %v (%v)", key, got, found, want, there, err)
		}
	}
}
