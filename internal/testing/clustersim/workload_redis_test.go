//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// redisWorkload uses strings with a script, a counter and a stream over the Redis protocol.
func redisWorkload(w *world) {
	w.topics = append(w.topics, "redis", "redis.streams")
	l, keys, sum := w.modelOf("stream"), newRegisterModel(), &sumModel{}
	for i := range 2 {
		c := w.newRedisClient(fmt.Sprint("redis-keys", i))
		w.repeat(func(ctx context.Context) { keys.increment(ctx, c.actor, c) })
	}
	adder := w.newRedisClient("redis-adder")
	w.repeat(func(ctx context.Context) {
		sum.add(adder.actor, false, func() (int64, error) { return adder.integer(ctx, "INCR", "sum") })
	})
	// The writers start at one broker and write at almost the same time, so that their appends are in flight together.
	writers := []redisClient{w.newRedisClient("redis-writer0"), w.newRedisClient("redis-writer1")}
	writers[1].next = writers[0].next
	w.repeat(func(ctx context.Context) {
		var both sync.WaitGroup
		for _, writer := range writers {
			r := l.next()
			both.Go(func() {
				_, err := writer.do(ctx, "XADD", l.topic, "*", string(r.Key), string(r.Value))
				l.written(writer.actor, r, err)
			})
			time.Sleep(rand.N(3 * time.Millisecond))
		}
		both.Wait()
	})
	v := l.view("redis-reader")
	v.pollRedis()
	w.finally("redis-incomplete", v.complete)
}

// pollRedis fills the view with blocking reads of a stream.
func (v *view) pollRedis() {
	c, last := v.w.newRedisClient(v.name), "0"
	v.w.poll(func(ctx context.Context) {
		before := v.acked
		reply, err := c.do(ctx, "XREAD", "BLOCK", "2000", "STREAMS", v.topic, last)
		if c.failed(err) {
			return
		}
		// The reply has the stream's name, and then the ID, the field and the value of each entry.
		page := client.FetchResult{AtEnd: len(reply) == 0}
		for entry := range slices.Chunk(reply[min(1, len(reply)):], 3) {
			last, page.Records = entry[0], append(page.Records, record.Record{Key: []byte(entry[1]), Value: []byte(entry[2])})
			c.note(nil)
		}
		v.addPage(page, before)
	})
}

type redisClient struct{ *textClient }

func (w *world) newRedisClient(name string) redisClient {
	return redisClient{w.newTextClient(name, redisPort)}
}

// do sends a command, and returns the strings and integers of its reply without their nesting.
func (c redisClient) do(ctx context.Context, args ...string) (reply []string, err error) {
	command := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, arg := range args {
		command = fmt.Appendf(command, "$%d\r\n%s\r\n", len(arg), arg)
	}
	err = c.exchange(ctx, func() (err error) {
		if _, err = c.conn.Write(command); err == nil {
			reply, err = c.readReply()
		}
		return err
	})
	return reply, err
}

func (c redisClient) readReply() (reply []string, err error) {
	for missing := 1; missing > 0 && err == nil; missing-- {
		var line string
		if line, err = c.in.ReadString('\n'); err != nil {
			break
		}
		text := strings.TrimSpace(line[1:])
		switch n, _ := strconv.Atoi(text); {
		case line[0] == '-':
			err = redisError(text)
		case line[0] == '*':
			missing += max(n, 0)
		case line[0] != '$':
			reply = append(reply, text)
		case n >= 0:
			bulk := make([]byte, n+len("\r\n"))
			_, err = io.ReadFull(c.in, bulk)
			reply = append(reply, string(bulk[:n]))
		}
	}
	return reply, err
}

// redisError converts an error reply to a status code with the outcome that docs/use/redis.md promises.
func redisError(text string) error {
	code := status.Internal
	switch prefix, _, _ := strings.Cut(text, " "); {
	case prefix == "TRYAGAIN" || prefix == "LOADING" || prefix == "OOM":
		code = status.Unavailable
	case strings.Contains(text, " may ") && !strings.Contains(text, "(internal)"):
		code = status.Timeout
	}
	return status.New(code, "%s", text)
}

func (c redisClient) integer(ctx context.Context, args ...string) (int64, error) {
	reply, err := c.do(ctx, args...)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(strings.Join(reply, ""), 10, 64)
}

// load returns the value as its own version. The register model never writes a value twice.
func (c redisClient) load(ctx context.Context, key string) ([]byte, string, error) {
	reply, err := c.do(ctx, "GET", key)
	text := strings.Join(reply, "")
	return []byte(text), text, err
}

func (c redisClient) swap(ctx context.Context, key, old string, value []byte) error {
	const script = `if (redis.call('get', KEYS[1]) or '') ~= ARGV[1] then return 0 end redis.call('set', KEYS[1], ARGV[2]) return 1`
	swapped, err := c.integer(ctx, "EVAL", script, "1", key, old, string(value))
	if err == nil && swapped == 0 {
		return status.New(status.ConditionFailed, "%s has changed", key)
	}
	return err
}
