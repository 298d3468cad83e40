// Package httpfront is the broker's HTTP server. Machines that look after the broker ask it for liveness,
// readiness, metrics and profiles. Programs in any language do under /v1/ all that a client does: routes.go
// has the table of what there is.
//
// It has no rules of its own about topics and records, and keeps nothing between two requests that another
// broker would lack. What a request can make grow has a bound, and no goroutine outlives its request.
//
// The command line composes it beside the native server.
package httpfront

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"

	"github.com/quirelog/quire/internal/transport"
	"github.com/quirelog/quire/status"
)

// Limits of the server.
const (
	// DefaultConnections bounds the open connections if nobody says otherwise; more wait to be accepted.
	DefaultConnections = 2000
	// MaxHeaderBytes bounds a request's header, in which a cursor may stand twice.
	MaxHeaderBytes = 32 << 10
	// ReadTimeout bounds the reading of a request's header, from its first byte.
	ReadTimeout = 10 * time.Second
	// BodyTimeout bounds the reading of a value, and the pause between two reads of a body of many records.
	BodyTimeout = time.Minute
	// WriteTimeout bounds an answer of the operators' routes; a profile may take this long.
	WriteTimeout = 2 * time.Minute
	// DefaultStall is how long a client may take for a part of an answer, of some 32 KiB.
	DefaultStall = 30 * time.Second
	// IdleTimeout is how long a connection may wait for its next request.
	IdleTimeout = time.Minute
	// MemoryBytes bounds the bodies and answers of all requests together. More wait for their turn.
	MemoryBytes = 512 << 20
)

// Config is what a server is told. Broker, Coordinator and Metrics must be set.
type Config struct {
	Broker      Broker
	Coordinator Coordinator
	// Ready is the check behind /readyz. Default: Broker.Ready.
	Ready func() error
	// Metrics are those that /metrics serves.
	Metrics prometheus.Gatherer
	// Log gets what an operator should know. Default: dropped.
	Log *slog.Logger
	// MaxConnections bounds the open connections of clients. Default DefaultConnections.
	MaxConnections int
	// Stall is how long a client may take for a part of an answer. Default DefaultStall.
	Stall time.Duration
	// Registerer gets the metrics of this server. Default: they are not registered.
	Registerer prometheus.Registerer
	// Local has only clients of this host use the broker. Those who look after it may be elsewhere.
	Local bool
	// TLS is that of the listener, nil for none. Login says what a client may use. Without it everybody may use the
	// whole broker.
	TLS *tls.Config
	// Throttle slows down whoever is refused again and again.
	Throttle *transport.Throttle
	Login    func(transport.Claim) (Login, error)
	// Hosts are further names under which clients reach the broker, or .example.com for all names below that.
	Hosts []string
	// Origins are the web pages that may use the broker, such as https://console.example.com.
	Origins []string
}

// Server serves one listener.
type Server struct {
	broker      Broker
	ready       func() error
	coordinator Coordinator
	log         *slog.Logger
	browsers    *browsers
	routes      []route
	http        *http.Server
	connections int
	open        atomic.Int64 // connections
	local       bool
	stall       time.Duration
	tls         *tls.Config
	throttle    *transport.Throttle
	logins      func(transport.Claim) (Login, error)
	metrics     *prometheus.CounterVec
	memory      *semaphore.Weighted
	// serving ends when the server drains, with what waits for something to happen.
	serving  context.Context
	drain    context.CancelCauseFunc
	draining atomic.Bool
	// streams are turns of those who change streams, by the hash of the key.
	streams [256]*semaphore.Weighted
	// silent are the connections on which no request has begun yet.
	silent sync.Map
}

// New makes a server. It is a usage error if the names or the origins are none.
func New(cfg Config) (*Server, error) {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.MaxConnections == 0 {
		cfg.MaxConnections = DefaultConnections
	}
	if cfg.Stall == 0 {
		cfg.Stall = DefaultStall
	}
	b, err := newBrowsers(cfg.Hosts, cfg.Origins)
	if err != nil {
		return nil, err
	}
	b.strangers = cfg.Login != nil
	s := &Server{
		ready: cfg.Ready, broker: cfg.Broker, coordinator: cfg.Coordinator, log: cfg.Log, browsers: b, routes: table(), connections: cfg.MaxConnections,
		memory: semaphore.NewWeighted(MemoryBytes), local: cfg.Local, stall: cfg.Stall, metrics: newMetrics(),
		tls: cfg.TLS, throttle: cfg.Throttle, logins: cfg.Login,
	}
	if cfg.Registerer != nil {
		if err := cfg.Registerer.Register(s.metrics); err != nil {
			return nil, err
		}
	}
	for i := range s.routes {
		r := &s.routes[i]
		r.succeeded = s.metrics.WithLabelValues(r.method, r.path, "ok")
	}
	for i := range s.streams {
		s.streams[i] = semaphore.NewWeighted(1)
	}
	s.serving, s.drain = context.WithCancelCause(context.Background())
	s.http = &http.Server{
		Handler:           s.handler(cfg.Metrics),
		ReadHeaderTimeout: ReadTimeout,
		ReadTimeout:       ReadTimeout,
		WriteTimeout:      WriteTimeout,
		IdleTimeout:       IdleTimeout,
		MaxHeaderBytes:    MaxHeaderBytes,
		ErrorLog:          slog.NewLogLogger(cfg.Log.Handler(), slog.LevelDebug),
		ConnState:         s.follow,
		ConnContext:       func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) },
	}
	// Many clients open a connection more than they need. Package http would wait 5 s for a request on it.
	s.http.RegisterOnShutdown(func() {
		s.silent.Range(func(c, _ any) bool {
			_ = c.(net.Conn).Close() // nobody waits for anything there
			return true
		})
	})
	return s, nil
}

// follow notes what becomes of a connection.
func (s *Server) follow(c net.Conn, now http.ConnState) {
	switch now {
	case http.StateNew:
		s.open.Add(1)
		s.silent.Store(c, nil)
		return
	case http.StateClosed, http.StateHijacked:
		s.open.Add(-1)
	}
	s.silent.Delete(c)
}

// reserved are connections beyond the limit, on which clients are refused: whoever asks how the broker is
// gets an answer all the same.
const reserved = 64

// Serve accepts connections of l until Shutdown or an error of l. It returns
// nil after Shutdown.
func (s *Server) Serve(l net.Listener) error {
	l = limit(l, s.connections+reserved)
	if s.tls != nil {
		l = transport.Listen(l, s.tls, s.throttle, s.connections)
	}
	err := s.http.Serve(l)
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

var errDraining = status.New(status.Unavailable, "the broker is stopping")

// Drain makes readiness say no, so that nobody sends new work here, and ends what waits for records.
func (s *Server) Drain() {
	s.draining.Store(true)
	s.drain(errDraining)
}

// Shutdown stops accepting and waits for the requests under way until ctx
// ends; then it closes their connections.
func (s *Server) Shutdown(ctx context.Context) error {
	s.Drain()
	if err := s.http.Shutdown(ctx); err != nil {
		return s.http.Close()
	}
	return nil
}
