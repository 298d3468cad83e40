package redis

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/status"
)

// faultyBroker is a real broker whose calls fail on demand. Like a broker that does not lead the key's
// range, it has no shortcuts, so every read and write goes through a call that can fail.
type faultyBroker struct {
	*testBroker
	mu sync.Mutex
	// hook, if not nil, runs before each call. If it returns an error, the call fails without effect.
	hook func(method, topic string) error
	// distant makes reads finish asynchronously, like those for a remote leader.
	distant bool
}

func (b *faultyBroker) setHook(hook func(method, topic string) error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.hook = hook
}

func (b *faultyBroker) before(method, topic string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.hook == nil {
		return nil
	}
	return b.hook(method, topic)
}

func (b *faultyBroker) TryVersion(string, []byte) (string, bool) { return "", false }

func (b *faultyBroker) ReadKeys(r *kv.ReadBatch) bool {
	if !b.distant {
		return b.readKeys(r)
	}
	go func() {
		if b.readKeys(r) {
			r.Done()
		}
	}()
	return false
}

func (b *faultyBroker) readKeys(r *kv.ReadBatch) bool {
	if err := b.before("ReadKeys", r.Topic); err != nil {
		r.Keys[0].Err, r.Read = err, 1
		return true
	}
	return b.testBroker.ReadKeys(r)
}

// WriteKeys executes the operations and atomic groups one at a time, so that each can fail by itself.
func (b *faultyBroker) WriteKeys(batches ...*kv.WriteBatch) {
	for _, w := range batches {
		go func() {
			w.Outcomes = nil
			for rest := w.Ops; len(rest) > 0; rest = w.Ops[len(w.Outcomes):] {
				done := make(chan struct{})
				one := kv.WriteBatch{Topic: w.Topic, Ops: rest[:leader.GroupLen(rest)], Claimant: w.Claimant, Done: func() { close(done) }}
				if err := b.before("WriteKeys", w.Topic); err != nil {
					one.Outcomes = slices.Repeat([]leader.KeyOutcome{{Err: err}}, len(one.Ops))
				} else {
					b.testBroker.WriteKeys(&one)
					<-done
				}
				w.Outcomes = append(w.Outcomes, one.Outcomes...)
			}
			w.Done()
		}()
	}
}

func (b *faultyBroker) Produce(req topics.ProduceRequest, done func(leader.Result, error)) {
	if err := b.before("Produce", req.Topic); err != nil {
		done(leader.Result{}, err)
		return
	}
	b.testBroker.Produce(req, done)
}

func (b *faultyBroker) ReadKey(ctx context.Context, q kv.KeyRead) (kv.KeyValue, error) {
	if err := b.before("ReadKey", q.Topic); err != nil {
		return kv.KeyValue{}, err
	}
	return b.testBroker.ReadKey(ctx, q)
}

func (b *faultyBroker) ScanKeys(ctx context.Context, q kv.KeyScan) (kv.KeyPage, error) {
	if err := b.before("ScanKeys", q.Topic); err != nil {
		return kv.KeyPage{}, err
	}
	return b.testBroker.ScanKeys(ctx, q)
}

func (b *faultyBroker) Fetch(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error) {
	if err := b.before("Fetch", req.Topic); err != nil {
		return logreader.Delivery{}, err
	}
	return b.testBroker.Fetch(ctx, req)
}

// openBroker opens a broker on an in-memory disk.
func openBroker(t *testing.T) *testBroker {
	t.Helper()
	return openMember(t, nil)
}

// openMember is like openBroker, for a member of a cluster unless that is nil.
func openMember(t *testing.T, cluster *node.ClusterConfig) *testBroker {
	t.Helper()
	b, err := node.Open(node.Config{
		Dir: "data", FS: faultfs.New(faultfs.Config{}), Store: storage.Config{JournalFileBytes: 1 << 20, BallastReserve: -1}, Cluster: cluster,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() })
	all := api.NodeBackend(b)
	return &testBroker{all.State, all.Reader, all.Writer, all.Keys, b.Streams, b}
}

// testBroker is a real broker. Tests embed it to replace some of its methods.
type testBroker struct {
	api.StateBackend
	api.ReadBackend
	api.WriteBackend
	api.KeyBackend
	streamCatalog
	node *node.Broker
}

// streamCatalog is the part of redisstreams.Broker that the interfaces of package api lack.
type streamCatalog interface {
	ChangesSince(v controlplane.Version) controlplane.Delta
	Served(id ident.TopicID) *topics.Topic
}

// backend is a testBroker, or a type that embeds one.
type backend interface {
	api.StateBackend
	api.ReadBackend
	api.WriteBackend
	api.KeyBackend
	streamCatalog
	unwrapped() api.Backend
}

func (b *testBroker) unwrapped() api.Backend { return api.NodeBackend(b.node) }

func backendOf(b backend) api.Backend {
	all := b.unwrapped()
	all.State, all.Reader, all.Writer, all.Keys, all.RedisStreams = b, b, b, b, b
	return all
}

func serviceOf(b backend) *api.Service { return api.New(api.Config{Backend: backendOf(b)}) }

// pipeClient is a client of a Server over an in-memory connection.
type pipeClient struct {
	t      *testing.T
	server *Server
	nc     net.Conn
	in     *bufio.Reader
}

// newServer starts a server with its own stream state, as each broker of a cluster has, and connects to it.
func newServer(t *testing.T, cfg Config) *pipeClient {
	t.Helper()
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	s.prepare()
	t.Cleanup(func() {
		_ = s.Shutdown(context.Background())
		synctest.Wait()
	})
	return connect(t, s)
}

// newFaultyServer is newServer with a faultyBroker in front of b.
func newFaultyServer(t *testing.T, b *testBroker) (*pipeClient, *faultyBroker) {
	t.Helper()
	faulty := &faultyBroker{testBroker: b}
	return newServer(t, Config{Service: serviceOf(faulty)}), faulty
}

func connect(t *testing.T, s *Server) *pipeClient {
	here, there := net.Pipe()
	s.admit(there)
	t.Cleanup(func() { _ = here.Close() })
	return &pipeClient{t, s, here, bufio.NewReader(here)}
}

// send writes a command whose arguments are separated by spaces.
func (c *pipeClient) send(command string) {
	c.t.Helper()
	var request reply
	args := strings.Fields(command)
	request.array(len(args))
	for _, arg := range args {
		request.text(arg)
	}
	if _, err := c.nc.Write(request.buf); err != nil {
		c.t.Fatal(err)
	}
}

// read returns the next reply as text. An error starts with a minus, and an array is in brackets.
func (c *pipeClient) read() string {
	c.t.Helper()
	line, err := c.in.ReadString('\n')
	if err != nil {
		c.t.Fatal(err)
	}
	line = strings.TrimSpace(line)
	n, _ := strconv.Atoi(line[1:])
	switch {
	case line[0] == '-':
		return line
	case line[0] == '+' || line[0] == ':':
		return line[1:]
	case n < 0:
		return "nil"
	case line[0] == '$':
		value := make([]byte, n+2)
		if _, err := io.ReadFull(c.in, value); err != nil {
			c.t.Fatal(err)
		}
		return string(value[:n])
	}
	items := make([]string, n)
	for i := range items {
		items[i] = c.read()
	}
	return fmt.Sprint(items)
}

func (c *pipeClient) do(command string) string {
	c.t.Helper()
	c.send(command)
	return c.read()
}

// expect runs a command and checks its reply. For an error, want is a prefix.
func (c *pipeClient) expect(command, want string) {
	c.t.Helper()
	if got := c.do(command); got != want && !(want[0] == '-' && strings.HasPrefix(got, want)) {
		c.t.Errorf("%.80s: got %.200s, want %s", command, got, want)
	}
}

// fill replaces all keys with two strings and two streams, each stream with one pending and one new entry.
func (c *pipeClient) fill() {
	c.t.Helper()
	for _, command := range []string{
		"flushall", "set a 4711 exat 4000000000", "set b 4712",
		"xadd s 1-1 f secret", "xadd s 2-1 f secret", "xgroup create s g 0", "xreadgroup group g ann count 1 streams s >",
		"xadd t 1-1 f secret", "xadd t 2-1 f secret", "xgroup create t g 0", "xreadgroup group g ann count 1 streams t >",
	} {
		if got := c.do(command); got[0] == '-' {
			c.t.Fatalf("%s: %s", command, got)
		}
	}
}

// dump describes the keys that dataCommands can change.
func (c *pipeClient) dump() string {
	c.t.Helper()
	var all []string
	for _, command := range []string{
		"mget a b new", "expiretime a", "expiretime b", "type new",
		"xinfo stream s", "xinfo groups s", "xpending s g", "xinfo stream t", "xinfo groups t", "xpending t g",
	} {
		all = append(all, c.do(command))
	}
	return strings.Join(all, "\n")
}

// dataCommands has an example of every command that reads or writes stored data, for the keys of fill.
var dataCommands = []string{
	"get a", "get new", "set a 1", "set new 1 nx", "set a 1 get", "set a 1 nx get", "setnx a 1", "setnx new 1", "setex a 100 1", "psetex a 100000 1",
	"getset a 1", "getdel a", "getex a", "getex a persist", "append a 1", "strlen a", "getrange a 0 -1", "substr a 0 -1", "setrange a 1 x",
	"incr a", "decr a", "incrby a 0", "decrby a 0", "incrbyfloat a 0",
	"expire b 100", "pexpire b 100000", "expireat b 4000000000", "pexpireat b 4000000000000", "persist a",
	"ttl b", "ttl s", "pttl b", "expiretime a", "pexpiretime b",
	"mget a b new", "mset a 1 b 2", "del a", "del s", "del a b s t", "set s 1", "mset a 1 s 2", "unlink s a", "exists s", "exists a s new", "type a", "type s", "type new",
	"scan 0", "keys *", "dbsize", "randomkey", "flushdb", "flushall async",
	"xadd s 3-1 f v", "xadd new 1-1 f v", "xlen s", "xlen new", "xrange s - +", "xrevrange s + -", "xtrim s maxlen 0", "xdel s 1-1", "xsetid s 9-1",
	"xack s g 1-1", "xpending s g", "xclaim s g bob 0 1-1", "xautoclaim s g bob 0 0", "xinfo groups s",
	"xgroup create s other $", "xgroup destroy s g", "xread streams s t 0 0", "xread block 10 streams s 1-1",
	"xreadgroup group g ann streams s >", "xreadgroup group g ann streams s 0", "xreadgroup group g ann noack streams s t > >",
	"publish channel message",
	"msetnx new 1 a 2", "rename a new", "renamenx a b", "watch a new",
	"eval return(redis.call('incr',KEYS[1])+redis.call('incr','b')) 1 a", "eval_ro return(redis.call('mget','a','b')) 0",
}

func TestDataCommandsCoverCommandTable(t *testing.T) {
	// PUBSUB does not call the broker, and EXEC and EVALSHA make the same calls as EVAL.
	covered := map[string]bool{"pubsub": true, "exec": true, "evalsha": true, "evalsha_ro": true}
	for _, command := range dataCommands {
		covered[strings.Fields(command)[0]] = true
	}
	for _, c := range commandTable() {
		if c.access != "" && !covered[c.name] && !strings.HasSuffix(c.name, "subscribe") {
			t.Errorf("dataCommands has no example of %s", c.name)
		}
	}
}

// With distant leaders, the lookup of streams runs beside the read or write of strings.
func TestFailureBesideAnotherCallIsNeverHidden(t *testing.T) {
	for _, command := range []string{"get new", "get s", "exists a s new", "set a 1", "set s 1", "set s 1 pxat 1", "set s 1 nx", "mset a 1 s 2"} {
		t.Run(command, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { failEachCall(t, command, status.Unavailable, true) })
		})
	}
}

func failEachCall(t *testing.T, command string, code status.Code, distant bool) {
	broker := openBroker(t)
	healthy := newServer(t, Config{Service: serviceOf(broker)})
	healthy.fill()
	before, want := healthy.dump(), healthy.do(command)
	after := healthy.dump()
	for target := 1; ; target++ {
		healthy.fill()
		c, faulty := newFaultyServer(t, broker)
		if faulty.distant = distant; distant {
			c.expect("get missing", "nil")
		}
		calls, failed := 0, ""
		faulty.setHook(func(method, topic string) error {
			if calls++; calls != target {
				return nil
			}
			failed = method + " of " + topic
			return status.New(code, "injected failure")
		})
		got := c.do(command)
		synctest.Wait()
		faulty.setHook(nil)
		switch state := healthy.dump(); {
		case !strings.Contains(got, "injected failure") || got[0] != '-':
			if got != want || state != after {
				t.Errorf("%s, when %s fails: got %s, want %s or an error; state:\n%s", command, failed, got, want, state)
			}
		case strings.HasPrefix(got, "-TRYAGAIN"):
			if state != before {
				t.Errorf("%s, when %s fails: got %s, but the state changed:\n%s", command, failed, got, state)
			}
		case !strings.Contains(got, " may "):
			t.Errorf("%s, when %s fails: %s does not report that the outcome is unknown", command, failed, got)
		}
		if failed == "" {
			if target == 1 {
				t.Errorf("%s did not call the broker", command)
			}
			return
		}
	}
}

func failAlways(string, string) error { return status.New(status.Unavailable, "injected failure") }

func TestSubscribeReportsBrokerFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, faulty := newFaultyServer(t, openBroker(t))
		faulty.setHook(failAlways)
		c.expect("subscribe news", "-TRYAGAIN")
		c.expect("psubscribe n*", "-TRYAGAIN")
	})
}

func TestBlockedReadReportsOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, faulty := newFaultyServer(t, openBroker(t))
		c.expect("xlen s", "0")
		c.send("xread block 1000 streams s $")
		synctest.Wait()
		faulty.setHook(failAlways)
		if got := c.read(); !strings.HasPrefix(got, "-TRYAGAIN") {
			t.Errorf("got %s, want TRYAGAIN", got)
		}
	})
}

func TestBlockedReadTimesOutAtShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		c.expect("xlen s", "0")
		c.send("xread block 0 streams s $")
		synctest.Wait()
		c.server.stop()
		if got := c.read(); got != "nil" {
			t.Errorf("got %s, want nil", got)
		}
	})
}
