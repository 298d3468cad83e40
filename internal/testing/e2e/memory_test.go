//go:build ci && linux

package e2e

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/record"
)

const (
	memoryBudget = 256 << 20
	// largestValue is the largest value that a topic can accept.
	largestValue = record.MaxValueBound
)

// memoryLoad is a broker with a small memory budget, and the clients that overload it.
type memoryLoad struct {
	t       *testing.T
	c       *cluster
	m       *machine
	http    *http.Client
	workers sync.WaitGroup
	// filler is incompressible and contains no line breaks. All values are prefixes of it.
	filler []byte

	mu sync.Mutex
	// keys maps each acknowledged key to the size of its value. records holds the keys of acknowledged appends.
	keys, records map[string]int
	// succeeded and failed count the requests of each kind of client.
	succeeded, failed map[string]int
}

// Under mixed overload through all three protocols, the broker slows or rejects requests, stays within 1.25 times its
// memory budget, and keeps every acknowledged write.
func TestBrokerStaysWithinMemoryBudget(t *testing.T) {
	l := newMemoryLoad(t)
	l.fillKeyIndex()
	l.fillStream()
	l.sendLargestRequests()
	l.checkPeak("the largest requests")

	ctx, stop := context.WithTimeout(t.Context(), testscale.Pick(6*time.Second, 30*time.Second))
	defer stop()
	l.startWriters(ctx)
	l.startReaders(ctx)
	l.startOversizedRequests(ctx)
	l.startSlowReaders(ctx)
	l.openIdleConnections(ctx)
	l.workers.Wait()
	t.Logf("succeeded: %v\nfailed: %v", l.succeeded, l.failed)
	l.checkPeak("the mixed load")
	for _, kind := range []string{"native append", "native put", "http append", "http put", "redis set"} {
		if l.succeeded[kind] == 0 {
			t.Errorf("no %s succeeded under load", kind)
		}
	}

	consuming, stop := context.WithTimeout(t.Context(), testscale.Pick(4*time.Second, 20*time.Second))
	defer stop()
	l.startConsumers(consuming)
	l.startSlowConsumers(consuming)
	l.workers.Wait()
	l.checkPeak("the consumers")
	if l.succeeded["native claim"] == 0 || l.succeeded["redis xrange"] == 0 {
		t.Errorf("no claim or no XRANGE succeeded under load: %v", l.succeeded)
	}

	l.m.Kill()
	l.c.start(l.m)
	l.checkAcknowledgedWrites()
	l.checkPeak("recovery and reading everything")
}

func newMemoryLoad(t *testing.T) *memoryLoad {
	c := &cluster{t: t, dir: t.TempDir()}
	l := &memoryLoad{
		t: t, c: c, m: c.prepare("n1"), filler: make([]byte, 2*largestValue),
		http: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 100}},
		keys: map[string]int{}, records: map[string]int{}, succeeded: map[string]int{}, failed: map[string]int{},
	}
	t.Cleanup(l.http.CloseIdleConnections)
	_, _ = rand.NewChaCha8([32]byte{}).Read(l.filler) // never fails
	l.filler = bytes.ReplaceAll(l.filler, []byte("\n"), []byte("n"))
	l.m.extra = []string{"--redis", l.m.redis, "--memory", fmt.Sprint(memoryBudget)}
	c.start(l.m)
	settings := map[string]string{"max-value-bytes": fmt.Sprint(largestValue)}
	if _, err := c.dial(l.m).Admin().CreateTopic(t.Context(), "log", client.TopicConfig{Settings: settings}); err != nil {
		t.Fatal(err)
	}
	r := l.redis()
	eventually(t, "the Redis topics", func() bool { return r("set", []byte("ready"), nil) == nil })
	return l
}

// checkPeak checks the broker's peak resident memory so far. The race detector multiplies it.
func (l *memoryLoad) checkPeak(after string) {
	l.t.Helper()
	kib := l.m.peakMemory(l.t) >> 10
	l.t.Logf("peak resident memory after %s: %d MiB", after, kib>>10)
	if kib<<10 > memoryBudget*5/4 && !testscale.Race() {
		l.t.Errorf("after %s, the peak of %d MiB exceeds 1.25 times the budget", after, kib>>10)
	}
}

// peakMemory returns the highest resident memory of the running process so far, in bytes.
func (m *machine) peakMemory(t testing.TB) int {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.PID()))
	_, rest, _ := strings.Cut(string(text), "VmHWM:")
	var kib int
	if _, scanErr := fmt.Sscan(rest, &kib); err != nil || scanErr != nil {
		t.Fatalf("read the peak memory: %v", errors.Join(err, scanErr))
	}
	return kib << 10
}

// redis returns a function that runs commands on one connection and discards their replies. It reconnects as needed.
func (l *memoryLoad) redis() func(name string, args ...[]byte) error {
	var conn net.Conn
	var in *bufio.Reader
	return func(name string, args ...[]byte) (err error) {
		if conn == nil {
			if conn, err = net.Dial("tcp", l.m.redis); err != nil {
				return err
			}
			opened := conn
			l.t.Cleanup(func() { _ = opened.Close() })
			in = bufio.NewReader(conn)
		}
		_ = conn.SetDeadline(time.Now().Add(waitTimeout))
		var rejection error
		if _, err = redisCommand(name, args...).WriteTo(conn); err == nil {
			rejection, err = discardReply(in)
		}
		if err != nil {
			_ = conn.Close()
			conn = nil
		}
		return errors.Join(rejection, err)
	}
}

func redisCommand(name string, args ...[]byte) *net.Buffers {
	out := net.Buffers{fmt.Appendf(nil, "*%d\r\n$%d\r\n%s\r\n", len(args)+1, len(name), name)}
	for _, a := range args {
		out = append(out, fmt.Appendf(nil, "$%d\r\n", len(a)), a, []byte("\r\n"))
	}
	return &out
}

// discardReply reads one reply, and returns its text as rejection if it is an error.
func discardReply(in *bufio.Reader) (rejection, err error) {
	line, err := in.ReadString('\n')
	if err != nil {
		return nil, err
	}
	var n int
	switch _, _ = fmt.Sscan(line[1:], &n); {
	case line[0] == '-':
		rejection = errors.New(strings.TrimSpace(line))
	case line[0] == '$' && n >= 0:
		_, err = in.Discard(n + 2)
	case line[0] == '*':
		for ; n > 0 && err == nil; n-- {
			_, err = discardReply(in)
		}
	}
	return rejection, err
}

// request sends an HTTP request for a path below /v1/topics and discards the response.
func (l *memoryLoad) request(ctx context.Context, method, path string, body []byte) error {
	q, err := http.NewRequestWithContext(ctx, method, "http://"+l.m.http+"/v1/topics/"+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	r, err := l.http.Do(q)
	if err != nil {
		return err
	}
	defer r.Body.Close()
	if _, err := io.Copy(io.Discard, r.Body); err != nil || r.StatusCode < 300 {
		return err
	}
	return errors.New(r.Status)
}

// fillKeyIndex uses three quarters of the key indexes' share, with few long keys.
func (l *memoryLoad) fillKeyIndex() {
	redis := l.redis()
	for i := range 60 {
		var pairs [][]byte
		for j := range 200 {
			pairs = append(pairs, fmt.Appendf(nil, "%-4000d", i*200+j), nil)
		}
		if err := redis("mset", pairs...); err != nil {
			l.t.Fatal(err)
		}
	}
}

// fillStream adds 30 MB to a Redis stream.
func (l *memoryLoad) fillStream() {
	redis := l.redis()
	for range 30 {
		if err := redis("xadd", []byte("stream"), []byte("*"), []byte("f"), l.filler[:1_000_000]); err != nil {
			l.t.Fatal(err)
		}
	}
}

// sendLargestRequests checks that the largest legal request of each protocol succeeds.
func (l *memoryLoad) sendLargestRequests() {
	ctx, cl, redis, value := l.t.Context(), l.c.dial(l.m), l.redis(), l.filler[:largestValue]
	check := func(what string, err error) {
		if err != nil {
			l.t.Fatalf("%s: %v", what, err)
		}
	}
	var pairs [][]byte
	for i := range 8 {
		pairs = append(pairs, fmt.Append(nil, "large", i), value)
		l.keys[fmt.Sprint("large", i)] = largestValue
	}
	check("MSET", redis("mset", pairs...))
	check("GET", redis("get", []byte("large0")))
	_, err := cl.Produce(ctx, "log", record.Record{Key: []byte("native"), Value: value})
	check("native append", err)
	_, _, err = cl.Cache("redis").Get(ctx, []byte("large1"))
	check("native get", err)
	if jobs, err := cl.Queue("log", "native").Claim(ctx, 1); err != nil || len(jobs) != 1 {
		l.t.Fatalf("native claim: got %d jobs, %v", len(jobs), err)
	}
	check("HTTP claim", l.request(ctx, "POST", "log/queues/http/claim", nil))
	check("HTTP append", l.request(ctx, "POST", "log/records?key=http", value))
	check("HTTP get", l.request(ctx, "GET", "redis/keys/large2", nil))
	l.records["native"], l.records["http"] = largestValue, largestValue
}

// repeat starts clients of one kind. Each calls its own request function until ctx is done. If acknowledged is not nil,
// it records the key and value size of each success.
func (l *memoryLoad) repeat(
	ctx context.Context, kind string, clients int, acknowledged map[string]int, newClient func() func(key string, value []byte) error,
) {
	sizes := []int{100, 100_000, 1 << 20, largestValue}
	for i := range clients {
		request := newClient()
		l.workers.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				key, size := fmt.Sprint(strings.ReplaceAll(kind, " ", "-"), "-", i, "-", n), sizes[(i+n)%len(sizes)]
				err := request(key, l.filler[:size])
				l.mu.Lock()
				if err != nil {
					l.failed[kind]++
				} else if l.succeeded[kind]++; acknowledged != nil {
					acknowledged[key] = size
				}
				l.mu.Unlock()
				tasks.Pause(ctx, 250*time.Millisecond) // limits the disk space of the test
			}
		})
	}
}

func (l *memoryLoad) startWriters(ctx context.Context) {
	l.repeat(ctx, "native append", 8, l.records, func() func(string, []byte) error {
		cl := l.c.dial(l.m)
		return func(key string, value []byte) error {
			_, err := cl.Produce(ctx, "log", record.Record{Key: []byte(key), Value: value})
			return err
		}
	})
	l.repeat(ctx, "native put", 8, l.keys, func() func(string, []byte) error {
		cache := l.c.dial(l.m).Cache("redis")
		return func(key string, value []byte) error {
			_, err := cache.Put(ctx, []byte(key), value)
			return err
		}
	})
	l.repeat(ctx, "http append", 8, l.records, func() func(string, []byte) error {
		return func(key string, value []byte) error { return l.request(ctx, "POST", "log/records?key="+key, value) }
	})
	l.repeat(ctx, "http put", 8, l.keys, func() func(string, []byte) error {
		return func(key string, value []byte) error { return l.request(ctx, "PUT", "redis/keys/"+key, value) }
	})
	l.repeat(ctx, "redis set", 16, l.keys, func() func(string, []byte) error {
		redis := l.redis()
		return func(key string, value []byte) error { return redis("set", []byte(key), value) }
	})
}

// largeKey returns one of the keys that have the largest value.
func largeKey(n int) []byte { return fmt.Append(nil, "large", n%8) }

func (l *memoryLoad) startReaders(ctx context.Context) {
	l.repeat(ctx, "native fetch", 12, nil, func() func(string, []byte) error {
		cl := l.c.dial(l.m)
		return func(string, []byte) error {
			_, err := cl.Fetch(ctx, "log", client.FromStart())
			return err
		}
	})
	l.repeat(ctx, "native get", 12, nil, func() func(string, []byte) error {
		cache := l.c.dial(l.m).Cache("redis")
		return func(key string, _ []byte) error {
			_, _, err := cache.Get(ctx, largeKey(int(key[len(key)-1])))
			return err
		}
	})
	l.repeat(ctx, "redis get", 12, nil, func() func(string, []byte) error {
		redis := l.redis()
		return func(key string, _ []byte) error { return redis("get", largeKey(int(key[len(key)-1]))) }
	})
}

// startConsumers reads the whole Redis stream, and claims as much as possible from many queues.
func (l *memoryLoad) startConsumers(ctx context.Context) {
	l.repeat(ctx, "redis xrange", 10, nil, func() func(string, []byte) error {
		redis := l.redis()
		return func(string, []byte) error { return redis("xrange", []byte("stream"), []byte("-"), []byte("+")) }
	})
	l.repeat(ctx, "native claim", 10, nil, func() func(string, []byte) error {
		cl := l.c.dial(l.m)
		return func(queue string, _ []byte) error {
			_, err := cl.Queue("log", queue).Claim(ctx, client.MaxClaim)
			return err
		}
	})
}

// startOversizedRequests sends requests that exceed a limit, or whose responses would.
func (l *memoryLoad) startOversizedRequests(ctx context.Context) {
	mustFail := func(kind string, request func() error) {
		l.repeat(ctx, kind, 1, nil, func() func(string, []byte) error {
			return func(string, []byte) error {
				err := request()
				if err == nil {
					l.t.Errorf("an %s succeeded", kind)
				}
				return err
			}
		})
	}
	set, mget := l.redis(), l.redis()
	mustFail("oversized SET", func() error { return set("set", []byte("oversized"), l.filler) })
	mustFail("oversized POST", func() error { return l.request(ctx, "POST", "log/records", l.filler) })
	l.repeat(ctx, "MGET of 400 MB", 1, nil, func() func(string, []byte) error {
		var keys [][]byte
		for i := range 50 {
			keys = append(keys, largeKey(i))
		}
		return func(string, []byte) error { return mget("mget", keys...) }
	})
}

// hold opens a connection, sends a request, and reads nothing until ctx is done.
func (l *memoryLoad) hold(ctx context.Context, addr string, request *net.Buffers) {
	l.workers.Go(func() {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		if err != nil {
			return // the listener's backlog is full
		}
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		defer conn.Close()
		_, _ = request.WriteTo(conn) // the broker may reject the connection
		<-ctx.Done()
	})
}

// startSlowReaders requests large responses in the second half of the load and never reads them.
func (l *memoryLoad) startSlowReaders(ctx context.Context) {
	l.inSecondHalf(ctx, func() {
		for i := range 30 {
			var gets net.Buffers
			for j := range 20 {
				gets = append(gets, *redisCommand("get", largeKey(i+j))...)
			}
			l.hold(ctx, l.m.redis, &gets)
			get := func(path, accept string) {
				const format = "GET /v1/topics/%s HTTP/1.1\r\nHost: localhost\r\nAccept: %s\r\n\r\n"
				l.hold(ctx, l.m.http, &net.Buffers{fmt.Appendf(nil, format, path, accept)})
			}
			get("log/records?from=start", "*/*")
			get("log/records?from=start", "text/event-stream")
			get("redis/keys/"+string(largeKey(i)), "*/*")
		}
	})
	for range 20 {
		cl := l.c.dial(l.m)
		l.workers.Go(func() { _, _ = cl.Subscribe(ctx, "log", client.FromStart()) }) // may time out under the load
	}
}

// startSlowConsumers requests stream entries and jobs in the second half of the load and never reads them.
func (l *memoryLoad) startSlowConsumers(ctx context.Context) {
	l.inSecondHalf(ctx, func() {
		for i := range 40 {
			l.hold(ctx, l.m.redis, redisCommand("xread", []byte("streams"), []byte("stream"), []byte("0")))
			const claim = "POST /v1/topics/log/queues/unread%d/claim?max=1000 HTTP/1.1\r\nHost: localhost\r\n\r\n"
			l.hold(ctx, l.m.http, &net.Buffers{fmt.Appendf(nil, claim, i)})
		}
	})
}

// openIdleConnections opens more connections than the budget allows, in the last quarter of the load.
func (l *memoryLoad) openIdleConnections(ctx context.Context) {
	l.inSecondHalf(ctx, func() {
		l.inSecondHalf(ctx, func() {
			for range 300 {
				l.hold(ctx, l.m.redis, redisCommand("ping"))
				l.hold(ctx, l.m.listen, &net.Buffers{})
			}
		})
	})
}

// inSecondHalf calls f after half of the time until ctx's deadline.
func (l *memoryLoad) inSecondHalf(ctx context.Context, f func()) {
	deadline, _ := ctx.Deadline()
	l.workers.Go(func() {
		tasks.Pause(ctx, time.Until(deadline)/2)
		f()
	})
}

func (l *memoryLoad) checkAcknowledgedWrites() {
	ctx, cl := l.t.Context(), l.c.dial(l.m)
	for key, size := range l.keys {
		item, found, err := cl.Cache("redis").Get(ctx, []byte(key))
		if err != nil || !found || !bytes.Equal(item.Value, l.filler[:size]) {
			l.t.Errorf("key %s: got %d bytes, found %v, error %v; want its %d bytes", key, len(item.Value), found, err, size)
		}
	}
	for from, atEnd := client.FromStart(), false; !atEnd; {
		page, err := cl.Fetch(ctx, "log", from)
		if err != nil {
			l.t.Fatal(err)
		}
		for _, r := range page.Records {
			if bytes.Equal(r.Value, l.filler[:l.records[string(r.Key)]]) {
				delete(l.records, string(r.Key))
			}
		}
		from, atEnd = client.FromCursor(page.Cursor), page.AtEnd
	}
	if len(l.records) > 0 {
		l.t.Errorf("acknowledged records are missing or differ: %v", l.records)
	}
}
