// Package redis is the server for clients of Redis: one standalone server on every broker of a cluster, which speaks
// RESP2 and RESP3. It has strings and numbers, whose keys are those of caches, and streams, whose keys are those of
// logs.
//
// A connection takes all commands that have come, hands them on at once, and answers them in their order when the
// last one is done. So a pipeline costs one sync, and what a connection can make grow is what it has sent. Commands
// for the same key are applied in the order in which they came (lane.go); those for different keys run side by side.
//
// The daemon composes it beside the native server.
package redis

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keys"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/stream"
	"github.com/quirelog/quire/internal/tasks"
	"github.com/quirelog/quire/internal/topics"
	"github.com/quirelog/quire/internal/transport"
	"github.com/quirelog/quire/status"
)

// The topics that keys belong to unless the configuration says otherwise.
const (
	StringTopic = "redis"
	StreamTopic = "redis.streams"
	// MessageTopic has what is published, for as long as subscribers need to read it.
	MessageTopic = "redis.messages"
)

// maxString is the most bytes of a value.
const maxString = 8128 << 10

// Broker is what this server asks of a broker, a node.Broker. Errors with a code are *status.Error.
type Broker interface {
	// Now is the time of day, by which keys expire.
	Now() ident.Timestamp
	// Lookup finds a topic.
	Lookup(name string) (*topics.Topic, error)
	CreateTopic(ctx context.Context, name string, typ catalog.TopicType, settings map[string]string) (topics.TopicInfo, error)
	// WriteKey never blocks. done is called once, from any goroutine, and is quick.
	WriteKey(w leader.KeyWrite, done func(keys.KeyResult, error))
	// WriteGroup makes changes of different keys together. Those that end with unavailable had no effect, and are for
	// WriteKey. landed is called when all have ended.
	WriteGroup(topic string, writes []*leader.GroupWrite, landed func())
	// LeadAlone calls f, which hands in writes, and on a single node runs their commit round unless one is running.
	LeadAlone(f func())
	// Peek reads a few keys, as far as that has to wait for nothing.
	Peek(topic string, list []keys.Peeked)
	ReadKey(ctx context.Context, q keys.KeyRead) (keys.KeyValue, error)
	// VersionNow is the version of a key's newest record, if that has to wait for nothing.
	VersionNow(topic string, key []byte) (version string, ok bool)
	ScanKeys(ctx context.Context, q keys.KeyScan) (keys.KeyPage, error)
	// Produce never blocks, as WriteKey. The batch belongs to the broker.
	Produce(req topics.ProduceRequest, done func(leader.Result, error))
	// Fetch waits up to req.Wait for a first record. The bytes of the delivery are shared and are not changed.
	Fetch(ctx context.Context, req stream.FetchRequest) (stream.Delivery, error)
}

// Config is what a server is told. Broker must be set.
type Config struct {
	Broker Broker
	// Name is that of the program with its version.
	Name string
	// Log gets what an operator should know. Default: dropped.
	Log *slog.Logger
	// Registerer gets the metrics. Default: they are not registered.
	Registerer prometheus.Registerer
	// Prefixes give keys to other topics than those of this server. The first one that fits counts, of those whose
	// topic is in the client's tenant.
	Prefixes []Prefix
	// Login says what a client may do. Default: everybody may do everything.
	Login func(transport.Claim) (Login, error)
	// MaxConnections bounds the open connections. Default 10,000.
	MaxConnections int
	// Stall is how long a client may take for an answer, or for the rest of a command. Default 30 s.
	Stall time.Duration
}

// Server serves one listener.
type Server struct {
	cfg    Config
	broker Broker
	// main is the database of the default tenant.
	main    *database
	streams *streams
	cursors cursors
	// writers and readers have loops for the connections that do nothing else.
	writers, readers transport.Loops
	gathered         gathered
	// table has the commands in their order, and commands finds them.
	table    []command
	commands map[string]*command
	metrics  *metrics
	started  time.Time
	ids      atomic.Int64
	borrowed atomic.Int64 // bytes of large commands
	// serving ends when the server stops.
	serving context.Context
	stop    context.CancelFunc
	tasks   sync.WaitGroup

	mu       sync.Mutex
	closing  bool
	listener net.Listener
	conns    map[*conn]struct{}
	// tenants are the databases of the other tenants.
	tenants map[string]*database
	// ready is closed when the topics are there.
	ready chan struct{}
}

// New makes a server. It fails if its metrics are registered already.
func New(cfg Config) (*Server, error) {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.MaxConnections == 0 {
		cfg.MaxConnections = 10_000
	}
	if cfg.Stall == 0 {
		cfg.Stall = 30 * time.Second
	}
	m, err := newMetrics(cfg.Registerer)
	if err != nil {
		return nil, err
	}
	s := &Server{
		cfg: cfg, broker: cfg.Broker, tenants: map[string]*database{}, metrics: m, started: time.Now(),
		conns: map[*conn]struct{}{}, ready: make(chan struct{}), table: commandTable(), commands: commands(m),
	}
	s.serving, s.stop = context.WithCancel(context.Background())
	s.writers.Commit = s.commit
	s.main = s.newDatabase(catalog.DefaultTenant)
	s.streams = newStreams(cfg.Broker, &s.main.lanes.writer, s.serving)
	s.main.lanes.streams = s.streams
	return s, nil
}

// Serve accepts connections of ln until Shutdown, and then returns nil, or until ln fails for good. It closes ln.
func (s *Server) Serve(ln net.Listener) error {
	s.mu.Lock()
	s.listener = ln
	closing := s.closing
	s.mu.Unlock()
	if closing {
		return ln.Close()
	}
	s.tasks.Go(s.prepare)
	return transport.Accept(s.serving, ln, s.cfg.Log, s.admit)
}

// prepare makes the topics that are not there yet. Until then commands that need them are told to wait.
func (s *Server) prepare() {
	for pause := 50 * time.Millisecond; ; pause = min(2*pause, 5*time.Second) {
		err := s.main.createTopics()
		if err == nil {
			close(s.ready)
			return
		}
		if s.serving.Err() != nil {
			return
		}
		s.cfg.Log.Warn("the topics of Redis clients are not there yet", "error", err, "retry_in", pause)
		tasks.Pause(s.serving, pause)
	}
}

func (s *Server) create(name string, typ catalog.TopicType, settings map[string]string) error {
	_, err := s.broker.Lookup(name)
	if status.CodeOf(err) != status.TopicNotFound {
		return err
	}
	if _, err = s.broker.CreateTopic(s.serving, name, typ, settings); status.CodeOf(err) == status.TopicExists {
		return nil // another broker was faster
	}
	return err
}

func (s *Server) isReady() bool {
	select {
	case <-s.ready:
		return true
	default:
		return false
	}
}

// commandMemory bounds the commands of all connections that are larger than most.
const commandMemory = 1 << 30

// borrow takes some bytes of that, or gives them back if there are fewer than none.
func (s *Server) borrow(bytes int) bool {
	if s.borrowed.Add(int64(bytes)) <= commandMemory || bytes < 0 {
		return true
	}
	s.borrowed.Add(-int64(bytes))
	return false
}

// admit begins a connection, or refuses it.
func (s *Server) admit(nc net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing {
		_ = nc.Close()
		return
	}
	if len(s.conns) >= s.cfg.MaxConnections {
		s.metrics.refused.Inc()
		s.tasks.Go(func() {
			_ = nc.SetDeadline(time.Now().Add(time.Second))
			_, _ = nc.Write([]byte("-ERR max number of clients reached\r\n")) // whoever has gone need not know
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

// Shutdown takes no more commands, and lets those under way be answered until ctx ends; then it closes their
// connections.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	s.closing = true
	s.stop()
	if s.listener != nil {
		_ = s.listener.Close()
	}
	for c := range s.conns {
		_ = c.nc.SetReadDeadline(time.Unix(1, 0))
	}
	s.mu.Unlock()
	cut := context.AfterFunc(ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for c := range s.conns {
			_ = c.nc.Close()
		}
	})
	s.tasks.Wait()
	if !cut() {
		return context.Cause(ctx)
	}
	return nil
}
