// Package conformance uses go-redis with its defaults.
package conformance

import (
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

func TestGoRedis(t *testing.T) {
	ctx := t.Context()
	r := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS")})
	defer r.Close()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(r.Set(ctx, "go:a", 1, time.Minute).Err())
	if n, err := r.Incr(ctx, "go:a").Result(); n != 2 || err != nil {
		t.Errorf("incr: %d, %v", n, err)
	}
	if err := r.Get(ctx, "go:none").Err(); err != redis.Nil {
		t.Errorf("GET of a missing key = %v, want redis.Nil", err)
	}
	piped, err := r.Pipelined(ctx, func(p redis.Pipeliner) error {
		p.Set(ctx, "go:b", "x", 0)
		p.Append(ctx, "go:b", "y")
		p.Get(ctx, "go:b")
		return nil
	})
	must(err)
	if got := piped[2].(*redis.StringCmd).Val(); got != "xy" {
		t.Errorf("pipelined GET = %q, want xy", got)
	}
	must(r.XGroupCreateMkStream(ctx, "go:s", "g", "0").Err())
	id, err := r.XAdd(ctx, &redis.XAddArgs{Stream: "go:s", Values: []string{"item", "book"}}).Result()
	must(err)
	read, err := r.XReadGroup(ctx, &redis.XReadGroupArgs{Group: "g", Consumer: "ann", Streams: []string{"go:s", ">"}, Block: time.Second}).Result()
	must(err)
	if got := read[0].Messages[0]; got.ID != id || !reflect.DeepEqual(got.Values, map[string]any{"item": "book"}) {
		t.Errorf("got %+v", got)
	}
	if info, err := r.XInfoGroups(ctx, "go:s").Result(); err != nil || info[0].Pending != 1 {
		t.Errorf("%+v, %v", info, err)
	}
	must(r.XAck(ctx, "go:s", "g", id).Err())
	news := r.Subscribe(ctx, "go:news")
	defer news.Close()
	_, err = news.Receive(ctx)
	must(err)
	must(r.Publish(ctx, "go:news", "hello").Err())
	if m, err := news.ReceiveMessage(ctx); err != nil || m.Payload != "hello" {
		t.Errorf("%+v, %v", m, err)
	}
}
