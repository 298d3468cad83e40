package conformance

import (
	"os"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
)

func TestRedsync(t *testing.T) {
	r := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS")})
	defer r.Close()
	locks := redsync.New(goredis.NewPool(r))
	first, second := locks.NewMutex("go:lock", redsync.WithExpiry(10*time.Minute)), locks.NewMutex("go:lock", redsync.WithExpiry(10*time.Minute))
	if err := first.Lock(); err != nil {
		t.Fatal(err)
	}
	if second.TryLock() == nil {
		t.Error("the lock was acquired twice")
	}
	if ok, err := first.Extend(); !ok || err != nil {
		t.Errorf("Extend = %v, %v", ok, err)
	}
	if ok, err := first.Unlock(); !ok || err != nil {
		t.Errorf("Unlock = %v, %v", ok, err)
	}
	if err := second.TryLock(); err != nil {
		t.Errorf("the released lock cannot be acquired: %v", err)
	}
}
