// Package redis implements a Redis-compatible server that speaks RESP2 and RESP3. Every broker of a cluster
// appears to clients as a standalone Redis server. Strings, including numbers, are stored as keys of a cache
// topic, streams as keys of a log topic, and pub/sub messages as records of a short-lived log.
//
// A connection works in rounds (conn.go, round.go). It starts all commands that it has received without waiting for each,
// and sends the replies in order once the last has completed. A pipeline therefore shares one sync, and a
// connection's memory grows only with what the client has sent. Commands take effect in order: the broker keeps
// the order of those on strings (keypipeline.go), each stream has a queue (streams.go), and a command that could
// overtake another starts a new round (lookahead.go). Busy connections share event
// loops, which commit their writes together (loop.go). A transaction or script blocks its connection until it has
// committed (atomic.go), and usually runs on the leader of its keys (delegate.go).
//
// The daemon runs this server alongside the native one.
package redis

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/lua"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/server/api"
)

// Prefix maps the keys that start with its text to a topic.
type Prefix = api.RedisPrefix

// maxStringBytes is the maximum size of a string value.
const maxStringBytes = 8128 << 10

// Config configures a Server. Service is required.
type Config struct {
	Service *api.Service
	// Name is the program's name and version, as reported by INFO.
	Name string
	// Log receives messages for operators. If it is nil, they are discarded.
	Log *slog.Logger
	// Registerer registers the server's metrics. If it is nil, they are not registered.
	Registerer prometheus.Registerer
	// Prefixes map keys to topics other than the default ones. The first matching prefix whose topic belongs to
	// the client's tenant wins.
	Prefixes []Prefix
	// MaxConnections limits the number of open connections. The default is 10,000.
	MaxConnections int
	// CommandMemory limits the bytes that all connections together may hold for large commands and for pipelined
	// commands that have not started. One connection's pipeline may use half of it. The default is 1 GiB.
	CommandMemory int64
	// SharedMemory, if not 0, is a soft limit, below CommandMemory, on the memory for large commands and
	// replies. A connection may exceed it only while the other connections use almost no memory. This lets a
	// small broker accept a command of the maximum size, but not several at once.
	SharedMemory int64
	// StreamLimits limits the memory of streams.
	StreamLimits api.RedisStreamLimits
	// Stall is how long a client may stall while reading a reply or sending the rest of a command. It is
	// disconnected after at most twice this time. The default is 30 seconds.
	Stall time.Duration
}

// Server serves Redis clients on one listener.
type Server struct {
	cfg   Config
	store *api.RedisStore
	// storeStopped is closed when the store's background work has ended. It is nil until that has started.
	storeStopped chan struct{}
	// main is the database of the default tenant.
	main    *database
	cursors cursors
	// writers and readers are the event loops for connections that only write or only read.
	writers, readers eventloop.Loops
	// table lists the commands in the order that COMMAND reports, and commands indexes them by name.
	table    []command
	commands map[string]*command
	metrics  *metrics
	started  time.Time
	runID    string
	ids      atomic.Int64
	rejected atomic.Int64 // connections over the limit
	reserved atomic.Int64 // bytes counted against Config.CommandMemory
	// scriptGlobals holds the Lua globals that all scripts share. compilingLarge is described at database.compile.
	// slowScripts is a semaphore that limits how many scripts run at once beyond their first few milliseconds.
	scriptGlobals  *lua.Table
	compilingLarge sync.Mutex
	slowScripts    chan struct{}
	// lastLimitLog is the Unix time, in seconds, of the last warning about a client that reached a limit.
	lastLimitLog atomic.Int64
	// The serving context is canceled when the server begins to shut down, which ends blocked commands. The
	// running context is canceled once the other commands have been answered or the shutdown has timed out.
	serving, running context.Context
	stop, abort      context.CancelFunc
	tasks            sync.WaitGroup

	mu       sync.Mutex
	closing  bool
	listener net.Listener
	conns    map[*conn]struct{}
	// tenants holds the databases of all tenants except the default one.
	tenants map[string]*database
	// ready is closed once the default tenant's topics exist.
	ready chan struct{}
}

// New returns a server. It fails if the server's metrics are already registered.
func New(cfg Config) (*Server, error) {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.MaxConnections == 0 {
		cfg.MaxConnections = 10_000
	}
	if cfg.CommandMemory == 0 {
		cfg.CommandMemory = 1 << 30
	}
	if cfg.Stall == 0 {
		cfg.Stall = 30 * time.Second
	}
	m, err := newMetrics(cfg.Registerer)
	if err != nil {
		return nil, err
	}
	s := &Server{
		cfg: cfg, tenants: map[string]*database{}, metrics: m, started: time.Now(),
		conns: map[*conn]struct{}{}, ready: make(chan struct{}), table: commandTable(), commands: commands(m),
		scriptGlobals: newScriptGlobals(), slowScripts: make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1)),
	}
	s.running, s.abort = context.WithCancel(context.Background())
	s.serving, s.stop = context.WithCancel(s.running)
	s.runID = fmt.Sprintf("%x", rand.Text()[:20])
	s.writers.Commit = cfg.Service.Commit
	s.readers.Commit, s.readers.ReadOnly = cfg.Service.CombineReads, true
	s.main = s.newDatabase(api.DefaultTenant)
	s.store = cfg.Service.NewRedisStore(s.running, api.RedisConfig{Log: cfg.Log, Prefixes: cfg.Prefixes, StreamLimits: cfg.StreamLimits})
	cfg.Service.ServeRedis(s.store, s.runDelegated)
	return s, nil
}

// Serve accepts connections on ln until Shutdown is called, in which case it returns nil, or until ln fails
// permanently. It closes ln.
func (s *Server) Serve(ln net.Listener) error {
	s.mu.Lock()
	s.listener = ln
	closing := s.closing
	s.mu.Unlock()
	if closing {
		return ln.Close()
	}
	s.tasks.Go(s.prepare)
	return eventloop.Accept(s.serving, ln, s.cfg.Log, s.admit)
}

// prepare starts the store and creates the default tenant's topics, retrying with backoff. Until it succeeds, commands
// that need them fail with LOADING.
func (s *Server) prepare() {
	s.storeStopped = make(chan struct{})
	go func() {
		defer close(s.storeStopped)
		s.store.Run()
	}()
	logging := rate.Sometimes{Interval: 5 * time.Second}
	// The pause stays short, because the node's readiness waits for the topics.
	retry := backoff.Policy{Min: 50 * time.Millisecond, Max: 500 * time.Millisecond}
	for pause := retry.Min; ; pause = retry.Next(pause) {
		err := s.store.CreateTopics(s.serving)
		if err == nil {
			close(s.ready)
			return
		}
		if s.serving.Err() != nil {
			return
		}
		logging.Do(func() { s.cfg.Log.Warn("redis topics are not available yet", "error", err, "retry_in", pause) })
		tasks.Pause(s.serving, pause)
	}
}

// Ready returns a channel that is closed once the default tenant's topics exist.
func (s *Server) Ready() <-chan struct{} { return s.ready }

func (s *Server) isReady() bool { return isClosed(s.ready) }

// admit starts serving a connection, or rejects it if the server is shutting down or at its connection limit.
func (s *Server) admit(nc net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing {
		_ = nc.Close()
		return
	}
	if len(s.conns) >= s.cfg.MaxConnections || eventloop.Excess(nc) != nil {
		s.metrics.refused.Inc()
		s.rejected.Add(1)
		s.tasks.Go(func() {
			_ = nc.SetDeadline(time.Now().Add(time.Second))
			_, _ = nc.Write([]byte("-ERR max number of clients reached\r\n")) // best effort
			_ = nc.Close()
		})
		return
	}
	c := newConn(s, nc)
	s.conns[c] = struct{}{}
	s.metrics.connections.Inc()
	s.tasks.Go(func() {
		c.serve()
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.conns, c)
		s.metrics.connections.Dec()
	})
}

// Shutdown stops accepting connections and commands, and waits until every command that was received in full has
// been answered. If ctx is done first, it closes the remaining connections and returns the context's cause.
func (s *Server) Shutdown(ctx context.Context) error {
	defer func() {
		if s.abort(); s.storeStopped == nil {
			return
		}
		select {
		case <-s.storeStopped:
		case <-ctx.Done():
		}
	}()
	s.mu.Lock()
	s.closing = true
	s.stop()
	if s.listener != nil {
		_ = s.listener.Close()
	}
	for c := range s.conns {
		c.backlog.interruptRead()
	}
	s.mu.Unlock()
	cut := context.AfterFunc(ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for c := range s.conns {
			c.kill()
		}
		s.abort()
	})
	s.tasks.Wait()
	if !cut() {
		return context.Cause(ctx)
	}
	return nil
}
