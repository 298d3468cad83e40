//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
)

// redisAt returns a Redis client that connects to m, until a command fails.
func (w *world) redisAt(m *machine, name string) redisClient {
	c := w.newRedisClient(name)
	c.next = slices.Index(w.machines, m) + len(w.machines) - 1
	return c
}

// TestOverlappingRedisWritesApplyOnce keeps several groups of increments and several batches of a stream in flight from each
// broker, while the connections between the brokers break and then each broker is killed.
func TestOverlappingRedisWritesApplyOnce(t *testing.T) {
	p := plan{nodes: 3, latency: 10 * time.Millisecond, syncTime: time.Millisecond, segmentAge: time.Hour, allServers: true}
	simulate(t, p, func(w *world) {
		time.Sleep(5 * time.Second) // for the Redis server's topics
		ctx, stop := context.WithCancel(w.ctx)
		var clients sync.WaitGroup
		var writers []*redisWriter
		for i := range 4 * len(w.machines) {
			writer := &redisWriter{redisClient: w.redisAt(w.machines[i%len(w.machines)], fmt.Sprint("writer", i)), stream: fmt.Sprint("s", i%len(w.machines))}
			writers = append(writers, writer)
			clients.Go(func() {
				for ctx.Err() == nil {
					time.Sleep(rand.N(20 * time.Millisecond))
					writer.write(w.ctx)
				}
			})
		}
		isBroker := func(c *conn) bool {
			return slices.ContainsFunc(w.machines, func(m *machine) bool { return m.name == c.owner.host })
		}
		for range 4 {
			time.Sleep(time.Second)
			w.net.reset(func(c *conn) bool { return isBroker(c) && isBroker(c.other) })
		}
		for _, m := range w.machines {
			time.Sleep(time.Second)
			m.kill(false)
			time.Sleep(failoverTime / 2)
		}
		stop()
		w.await("writers", &clients)
		for _, writer := range writers {
			w.eventually("read", writer.check)
		}
	})
}

// redisWriter adds numbered entries to a shared stream, and increments two keys of its own, one of them with a script.
type redisWriter struct {
	redisClient
	stream string
	// entries, plain and scripted hold the error of each command.
	entries, plain, scripted []error
}

func (r *redisWriter) write(ctx context.Context) {
	send := func(outcomes *[]error, args ...string) {
		_, err := r.do(ctx, args...)
		*outcomes = append(*outcomes, err)
	}
	switch rand.N(4) {
	case 0:
		send(&r.plain, "INCR", r.name)
	case 1:
		send(&r.scripted, "EVAL", "return redis.call('incr', KEYS[1])", "1", r.name+"-script")
	default:
		send(&r.entries, "XADD", r.stream, "*", r.name, fmt.Sprint(len(r.entries)))
	}
}

// check compares the stored data with the outcomes of the commands. Its error is that of a read.
func (r *redisWriter) check(ctx context.Context) error {
	expect := func(what string, applied int, outcomes ...error) {
		least, most := 0, 0
		for _, err := range outcomes {
			if err == nil {
				least++
			}
			if err == nil || !noEffect(err) {
				most++
			}
		}
		if applied < least || applied > most {
			r.w.failf("applied-once", "%s: %s was applied %d times, want %d to %d", r.name, what, applied, least, most)
		}
	}
	for key, outcomes := range map[string][]error{r.name: r.plain, r.name + "-script": r.scripted} {
		sum, err := r.integer(ctx, "INCRBY", key, "0")
		if err != nil {
			return err
		}
		expect("the increment of "+key, int(sum), outcomes...)
	}
	reply, err := r.do(ctx, "XRANGE", r.stream, "-", "+")
	if err != nil {
		return err
	}
	counts := make([]int, len(r.entries))
	for entry := range slices.Chunk(reply, 3) {
		if n, _ := strconv.Atoi(entry[2]); entry[1] == r.name {
			counts[n]++
		}
	}
	for n, count := range counts {
		expect(fmt.Sprint("entry ", n), count, r.entries[n])
	}
	return nil
}

// A Redis client stays with its node, which costs one round trip more than the floor of a routing client.
var redisShapes = []shape{
	{"Redis GET of a missing key", 32, 2.2, redisCommand("GET", "missing")},
	{"Redis SET", 32, 3.2, redisCommand("SET", "k#", "v")},
	{"Redis XADD to one stream", 32, 3.2, redisCommand("XADD", "events", "*", "n", "#")},
	{"Redis script on one key", 1, 3.1, redisCommand("EVAL", "return redis.call('incr', KEYS[1])", "1", "hits")},
	{"Redis script on one key", 32, 3.9, redisCommand("EVAL", "return redis.call('incr', KEYS[1])", "1", "hits")},
	// The result depends on whether the key holds a stream, so the write waits for the leader of the streams.
	{"Redis INCR", 32, 4.2, redisCommand("INCR", "n#")},
}

// redisCommand returns the operation of a shape that sends a command, with a random number in place of each #.
func redisCommand(args ...string) func(*world, *client.Client, *machine) func() error {
	return func(w *world, _ *client.Client, m *machine) func() error {
		c := w.redisAt(m, "client")
		return func() error {
			command := slices.Clone(args)
			for i := range command {
				command[i] = strings.ReplaceAll(command[i], "#", fmt.Sprint(rand.N(1000)))
			}
			_, err := c.do(w.ctx, command...)
			return err
		}
	}
}

func TestRedisRoundTrips(t *testing.T) {
	acrossZones(t, func(w *world) {
		time.Sleep(5 * time.Second) // for the Redis server's topics
		// In the worst case, strings and streams have different leaders.
		w.must(w.admin.Admin().DeleteTopic(w.ctx, "redis"))
		w.must(w.admin.Admin().DeleteTopic(w.ctx, "redis.streams"))
		w.createAt(w.machines[0], "redis", client.TopicCache, "segment-bytes=64MiB", "max-ranges=1")
		w.createAt(w.machines[1], "redis.streams", client.TopicLog, "key-index=true", "segment-bytes=64MiB", "max-ranges=1")
		measure := func(s shape) {
			for _, m := range w.machines {
				got := w.roundTrips(s, nil, m)
				if w.logf("%s, %d at once, through %s: %.2f round trips", s.name, s.workers, m.name, got); got > s.limit {
					w.failf("round-trips", "%s, %d at once, through %s: %.2f round trips, want at most %v", s.name, s.workers, m.name, got, s.limit)
				}
			}
		}
		for _, s := range redisShapes {
			measure(s)
		}
		_, err := w.admin.Admin().AlterTopic(w.ctx, "redis", map[string]string{"max-ranges": "2"})
		w.must(err)
		w.must(w.admin.Admin().SplitTopic(w.ctx, "redis", nil))
		mset := []string{"MSET"}
		for range 20 {
			mset = append(mset, "k#", "v")
		}
		measure(shape{"Redis MSET over two ranges", 1, 3.1, redisCommand(mset...)})
	})
}
