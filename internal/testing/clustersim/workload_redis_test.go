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

// redisWorkload uses strings with a script and with transactions, counters, and a stream with a group over the Redis protocol.
func redisWorkload(w *world) {
	w.topics = append(w.topics, "redis", "redis.streams")
	l, keys, sum := w.modelOf("stream"), newRegisterModel(), &sumModel{}
	scripted, watching := w.newRedisClient("redis-script"), w.newRedisClient("redis-watch")
	w.repeat(func(ctx context.Context) { keys.increment(ctx, scripted.actor, scripted) })
	w.repeat(func(ctx context.Context) { keys.increment(ctx, watching.actor, watchedKeys{watching}) })
	adder := w.newRedisClient("redis-adder")
	w.repeat(func(ctx context.Context) {
		sum.add(adder.actor, false, func() (int64, error) {
			if chance(2) {
				return adder.integer(ctx, "INCR", "sum")
			}
			return adder.incrementInTransaction(ctx)
		})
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
	l.followWith("redis-reader", pick((*view).pollRedis, (*view).joinRedisGroup))
}

// joinRedisGroup fills the view from the two consumers of a group. They also read their pending entries, because the reply
// that delivers an entry may be lost.
func (v *view) joinRedisGroup() {
	w, delivered, acked := v.w, map[string]bool{}, map[string]time.Time{}
	v.unordered = true
	for i := range 2 {
		c := w.newRedisClient(fmt.Sprint(v.name, i))
		w.eventually("create", func(ctx context.Context) error {
			_, err := c.do(ctx, "XGROUP", "CREATE", v.topic, "g", "0", "MKSTREAM")
			if err != nil && strings.Contains(err.Error(), "BUSYGROUP") {
				return nil
			}
			return err
		})
		w.poll(func(ctx context.Context) {
			from, requested := pick(">", ">", "0"), time.Now()
			reply, err := c.do(ctx, "XREADGROUP", "GROUP", "g", c.name, "BLOCK", "1000", "STREAMS", v.topic, from)
			if !c.note(err) || len(reply) <= 1 {
				return
			}
			var ids []string
			for entry := range slices.Chunk(reply[1:], 3) {
				id := entry[0]
				if at, ok := acked[id]; from == ">" && delivered[id] || ok && at.Before(requested) {
					w.failf("redis-redelivered", "%s got entry %s again from %s; it was acknowledged: %t", c.name, id, from, ok)
				}
				if !delivered[id] {
					v.add(record.Record{Key: []byte(entry[1]), Value: []byte(entry[2])})
				}
				delivered[id], ids = true, append(ids, id)
			}
			if _, err := c.do(ctx, append([]string{"XACK", v.topic, "g"}, ids...)...); !c.failed(err) {
				for _, id := range ids {
					acked[id] = time.Now()
				}
			}
		})
	}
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

// transact runs commands between MULTI and EXEC. The reply is empty if a watched key has changed.
func (c redisClient) transact(ctx context.Context, commands ...[]string) ([]string, error) {
	for _, command := range append([][]string{{"MULTI"}}, commands...) {
		if _, err := c.do(ctx, command...); err != nil {
			return nil, err
		}
	}
	return c.do(ctx, "EXEC")
}

// incrementInTransaction increments the sum between the increments of two other keys, which must remain equal.
func (c redisClient) incrementInTransaction(ctx context.Context) (int64, error) {
	reply, err := c.transact(ctx, []string{"INCR", "debit"}, []string{"INCR", "sum"}, []string{"INCR", "credit"})
	if err != nil {
		return 0, err
	}
	if len(reply) != 3 || reply[0] != reply[2] {
		return 0, status.New(status.Internal, "a transaction was not atomic: its increments returned %v", reply)
	}
	return strconv.ParseInt(reply[1], 10, 64)
}

// watchedKeys swaps values with WATCH and MULTI.
type watchedKeys struct{ redisClient }

func (c watchedKeys) swap(ctx context.Context, key, old string, value []byte) error {
	if _, err := c.do(ctx, "WATCH", key); err != nil {
		return err
	}
	var reply []string
	_, current, err := c.load(ctx, key)
	switch {
	case err != nil:
	case current == old:
		reply, err = c.transact(ctx, []string{"SET", key, string(value)})
	default:
		_, err = c.do(ctx, "UNWATCH")
	}
	if err == nil && len(reply) == 0 {
		return status.New(status.ConditionFailed, "%s has changed", key)
	}
	return err
}
