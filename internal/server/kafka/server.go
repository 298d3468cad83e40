// Package kafka serves the Kafka protocol, with about the request versions of Kafka 2.8. It translates each request into
// calls of package api. Clients see only topics with the setting partitions, and every node serves every partition.
//
// A connection has two goroutines (conn.go). One reads requests, and the other sends their responses in the same order.
// Produce requests are pipelined: the reader submits their batches and goes on to the next request, so that several
// requests share a sync. Lanes (lane.go) keep those batches in order, and resend them when a partition is overloaded.
// Any other request runs alone, after the earlier ones have been answered.
//
// Each request is a row of the table in requests.go. Package kmsg decodes it once its shape has been checked
// (shape.go) and its memory is reserved (memory.go).
package kafka

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/server/api"
)

// Config configures a Server. Service and Address are required.
type Config struct {
	Service *api.Service
	// Address is the HOST:PORT at which clients reach this server.
	Address string
	// ExternalAddress is the same for the clients of ServeExternal.
	ExternalAddress string
	// AutoCreatePartitions is the number of partitions of a topic that is created because a client asks for its
	// metadata. If it is 0, topics are not created automatically.
	AutoCreatePartitions int
	// Log receives messages for operators. If it is nil, they are discarded.
	Log *slog.Logger
	// Registerer registers the server's metrics. If it is nil, they are not registered.
	Registerer prometheus.Registerer
	// MaxConnections limits the number of open connections. The default is 10,000.
	MaxConnections int
	// MemoryBytes limits the memory of all requests and responses in flight. The default is 512 MiB.
	MemoryBytes int64
}

// Server serves Kafka clients. Its two listeners share all limits.
type Server struct {
	cfg      Config
	requests requestTable
	memory   *memory
	metrics  *metrics
	// warnings limits the log messages that clients can cause.
	warnings *rate.Limiter
	// serving is canceled when the shutdown begins, and running when it has ended or timed out.
	serving, running context.Context
	stop, abort      context.CancelFunc
	tasks            sync.WaitGroup

	mu          sync.Mutex
	connections int
}

// New returns a server. It fails if the server's metrics are already registered.
func New(cfg Config) (*Server, error) {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	cfg.MaxConnections = cmp.Or(cfg.MaxConnections, 10_000)
	m, err := newMetrics(cfg.Registerer)
	if err != nil {
		return nil, err
	}
	s := &Server{
		cfg: cfg, requests: newRequestTable(), memory: newMemory(cmp.Or(cfg.MemoryBytes, 512<<20)), metrics: m,
		warnings: rate.NewLimiter(rate.Every(time.Second), 5),
	}
	s.running, s.abort = context.WithCancel(context.Background())
	s.serving, s.stop = context.WithCancel(s.running)
	return s, nil
}

// Serve accepts connections on ln until Shutdown is called, in which case it returns nil, or until ln fails
// permanently. It closes ln.
func (s *Server) Serve(ln net.Listener) error { return s.serve(ln, api.KafkaMain) }

// ServeExternal is like Serve for the second listener, whose clients are given the external addresses of the nodes.
func (s *Server) ServeExternal(ln net.Listener) error { return s.serve(ln, api.KafkaExternal) }

// address returns the address at which the clients of a listener reach this server.
func (s *Server) address(l api.KafkaListener) string {
	if l == api.KafkaExternal {
		return s.cfg.ExternalAddress
	}
	return s.cfg.Address
}

func (s *Server) serve(ln net.Listener, l api.KafkaListener) error {
	closeListener := sync.OnceFunc(func() { _ = ln.Close() })
	defer closeListener()
	defer context.AfterFunc(s.serving, closeListener)()
	return eventloop.Accept(s.serving, ln, s.cfg.Log, func(nc net.Conn) { s.admit(nc, l) })
}

// admit starts serving a connection, unless the server is shutting down or at its connection limit. The protocol has no
// message for either, so clients see a closed connection and try another node.
func (s *Server) admit(nc net.Conn, l api.KafkaListener) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.serving.Err() != nil {
		_ = nc.Close()
		return
	}
	if s.connections >= s.cfg.MaxConnections || eventloop.Excess(nc) != nil {
		s.metrics.refused.Inc()
		s.warn("rejected a kafka client at the connection limit", "client", nc.RemoteAddr())
		_ = nc.Close()
		return
	}
	s.connections++
	s.metrics.connections.Inc()
	s.tasks.Go(func() {
		newConn(s, nc, l).serve()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.connections--
		s.metrics.connections.Dec()
	})
}

// warn logs a problem of a client, unless too many have been logged recently. Most Kafka responses have no room for a
// message, so the log is the only place for the remedy.
func (s *Server) warn(msg string, args ...any) {
	if s.warnings.Allow() {
		s.cfg.Log.Warn(msg, args...)
	}
}

// MemoryInUse returns the bytes that are counted against Config.MemoryBytes.
func (s *Server) MemoryInUse() int64 { return s.memory.inUse() }

// Shutdown stops accepting connections and requests, ends long polls, and waits until the requests in flight have been
// answered. If ctx is done first, it closes the remaining connections and returns the context's cause.
func (s *Server) Shutdown(ctx context.Context) error {
	defer s.abort()
	s.mu.Lock()
	s.stop()
	s.mu.Unlock()
	cancelAbort := context.AfterFunc(ctx, s.abort)
	s.tasks.Wait()
	if !cancelAbort() {
		return context.Cause(ctx)
	}
	return nil
}
