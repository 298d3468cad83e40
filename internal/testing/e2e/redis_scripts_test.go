//go:build ci

package e2e

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
)

const (
	// The lock has no expiry, so that it must never have two holders however slow the machine is. Both scripts can be
	// repeated after an unknown outcome.
	acquireScript = `if redis.call('set', KEYS[1], ARGV[1], 'nx') or redis.call('get', KEYS[1]) == ARGV[1] then return 1 end return 0`
	releaseScript = `if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0`
	// limiterScript counts a request in a shared key and in one of the client.
	limiterScript = `local n = redis.call('incr', KEYS[1])
		if n == 1 then redis.call('expire', KEYS[1], 3600) end
		redis.call('incr', KEYS[2])
		return n`
)

// scriptWorkload is what the clients of a lock and a rate limiter have observed.
type scriptWorkload struct {
	t       *testing.T
	holders atomic.Int32
	// locked counts how often the lock was acquired.
	locked atomic.Int64
}

// evalUntilAnswered repeats a script until it returns a result, if necessary through other nodes.
func evalUntilAnswered(ctx context.Context, via []*redisClient, script, token string) string {
	tick := time.NewTicker(requestInterval)
	defer tick.Stop()
	for i := 0; ctx.Err() == nil; i++ {
		if got, err := via[i%len(via)].do("eval", script, "1", "lock", token); err == nil {
			return got[0]
		}
		<-tick.C
	}
	return ""
}

// useLock acquires the lock, holds it for a moment and releases it, until ctx is done.
func (w *scriptWorkload) useLock(ctx context.Context, name string, via []*redisClient) {
	tick := time.NewTicker(requestInterval)
	defer tick.Stop()
	for ; ctx.Err() == nil; <-tick.C {
		if evalUntilAnswered(ctx, via, acquireScript, name) != "1" {
			continue
		}
		if w.locked.Add(1); w.holders.Add(1) > 1 {
			w.t.Errorf("%s acquired the lock while another client held it", name)
		}
		<-tick.C
		w.holders.Add(-1)
		evalUntilAnswered(ctx, via, releaseScript, name)
	}
}

// useLimiter counts requests until ctx is done.
func (r *redisClient) useLimiter(ctx context.Context) {
	tick := time.NewTicker(requestInterval)
	defer tick.Stop()
	for ; ctx.Err() == nil; <-tick.C {
		got, err := r.do("eval", limiterScript, "2", "requests", r.name)
		r.mu.Lock()
		if err == nil {
			n, _ := strconv.Atoi(got[0])
			r.counts = append(r.counts, n)
		} else if !errors.Is(err, errNoEffect) {
			r.unknown++
		}
		r.mu.Unlock()
	}
}

func (r *redisClient) counted() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.counts)
}

// Each node is killed in turn, so the leader is killed at least once.
func TestRedisLockAndLimiterSurviveKills(t *testing.T) {
	t.Parallel()
	c, w := &cluster{t: t, dir: t.TempDir()}, &scriptWorkload{t: t}
	for i := range 3 {
		m := c.prepare(fmt.Sprint("n", i+1))
		m.extra = []string{"--redis", m.redis}
	}
	c.start(c.nodes...)
	healthy := func(s *client.ClusterStatus) bool { return allAlive(3)(s) && s.UnhealthyTopics == 0 }
	c.status("three nodes with all replicas", healthy)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var limiters []*redisClient
	for i := range 6 {
		r := &redisClient{name: fmt.Sprint("client-", i), addr: c.nodes[i%3].redis}
		via := []*redisClient{{addr: r.addr}, {addr: c.nodes[(i+1)%3].redis}}
		limiters = append(limiters, r)
		running.Go(func() { r.useLimiter(ctx) })
		running.Go(func() { w.useLock(ctx, r.name, via) })
	}
	awaitProgress := func(without *machine) {
		t.Helper()
		locked := w.locked.Load()
		for _, r := range limiters {
			if before := r.counted(); without == nil || r.addr != without.redis {
				eventually(t, "requests of "+r.name, func() bool { return r.counted() >= before+5 })
			}
		}
		eventually(t, "use of the lock", func() bool { return w.locked.Load() >= locked+5 })
	}
	awaitProgress(nil)
	for _, m := range c.nodes {
		m.Kill()
		awaitProgress(m)
		c.start(m)
		c.status("all replicas again", healthy)
	}
	awaitProgress(nil)
	stop()
	running.Wait()
	checkLimiter(t, limiters)
}

// checkLimiter checks that each answered request was counted once in both keys, and any other in both or neither.
func checkLimiter(t *testing.T, clients []*redisClient) {
	command := []string{"mget", "requests"}
	for _, r := range clients {
		command = append(command, r.name)
	}
	var stored []string
	eventually(t, "the counts", func() bool {
		stored, _ = clients[0].do(command...)
		return stored != nil
	})
	total, _ := strconv.Atoi(stored[0])
	seen, sum := map[int]bool{}, 0
	for i, r := range clients {
		n, _ := strconv.Atoi(stored[1+i])
		if sum += n; n < len(r.counts) || n > len(r.counts)+r.unknown {
			t.Errorf("%s has the count %d after %d answered requests and %d unknown outcomes", r.name, n, len(r.counts), r.unknown)
		}
		for _, count := range r.counts {
			if seen[count] || count > total {
				t.Errorf("the count %d was returned twice or exceeds the total %d", count, total)
			}
			seen[count] = true
		}
	}
	if sum != total {
		t.Errorf("the clients' counts add up to %d, but the shared count is %d", sum, total)
	}
}
