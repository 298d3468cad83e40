// Package httpfront implements the broker's HTTP server. It serves liveness, readiness, metrics and profiles
// for operators, the files of the web console, and the full client API under /v1/. The API's routes are listed in
// routes.go.
//
// The server only translates requests into calls of package api, which has all the rules. It keeps no state
// between requests, so any broker can serve a client's next request. The memory that a request can use is
// bounded, and no goroutine outlives its request.
//
// The daemon runs this server alongside the native one.
package httpfront

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/base/sentinel"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// Limits of the server.
const (
	// DefaultConnections is the default for Config.MaxConnections.
	DefaultConnections = 2000
	// MaxHeaderBytes limits a request's header, which may contain a cursor twice.
	MaxHeaderBytes = 32 << 10
	// ReadTimeout limits the time to read a request's header, from its first byte.
	ReadTimeout = 10 * time.Second
	// BodyTimeout limits the time to read a single value, and the pause between two reads of an upload.
	BodyTimeout = time.Minute
	// WriteTimeout limits the time to write a response to a health, metrics or profiling request. It is long
	// enough for a profile.
	WriteTimeout = 2 * time.Minute
	// DefaultStall is the default for Config.Stall.
	DefaultStall = 30 * time.Second
	// IdleTimeout is how long an idle connection is kept open.
	IdleTimeout = time.Minute
	// MemoryBytes is the default for Config.MemoryBytes.
	MemoryBytes = 512 << 20
)

// Config configures a Server. Service and Metrics are required.
type Config struct {
	Service *api.Service
	// Ready is the check behind /readyz. Default: Service.Ready.
	Ready func() error
	// InSync is the additional check behind /readyz?in-sync=SCOPE. If it is nil, there is none.
	InSync func(scope string) error
	// Active, if not nil, is the additional check behind /readyz without that parameter. Restarts wait for in-sync, so they work without it.
	Active func() error
	// Metrics is the source of /metrics.
	Metrics prometheus.Gatherer
	// Log receives messages for operators. If it is nil, they are discarded.
	Log *slog.Logger
	// MaxConnections limits the open client connections. The default is DefaultConnections.
	MaxConnections int
	// Stall is how long a client may take to read one chunk of a response, at most 256 KiB, before it is
	// disconnected. The default is DefaultStall. See also contendedStall.
	Stall time.Duration
	// Registerer registers the server's own metrics. If it is nil, they are not registered.
	Registerer prometheus.Registerer
	// Local restricts the client API to loopback connections. It does not affect health checks, metrics or
	// profiles.
	Local bool
	// TLS is the listener's TLS configuration, or nil for plain HTTP.
	TLS *tls.Config
	// Throttle slows down clients that are rejected repeatedly.
	Throttle *tlsconf.Throttle
	// MemoryBytes is the memory budget for the bodies and responses of all requests. Requests that would exceed it wait.
	// The default is the constant MemoryBytes.
	MemoryBytes int64
	// Hosts are additional host names under which clients reach the broker. A name such as .example.com matches
	// all subdomains.
	Hosts []string
	// Origins are the web origins that may use the API (CORS), such as https://console.example.com.
	Origins []string
	// Console holds the files that are served under /console/, with index.html at its root. It may be nil.
	Console fs.FS
}

// Server serves HTTP on one listener, and optionally the client API on a second one.
type Server struct {
	service     *api.Service
	ready       func() error
	active      func() error
	inSync      func(scope string) error
	log         *slog.Logger
	browsers    *browserGuard
	routes      []route
	console     consoleFiles
	http        *http.Server
	connections int
	open        atomic.Int64 // number of open connections
	local       bool
	stall       time.Duration
	tls         *tls.Config
	throttle    *tlsconf.Throttle
	metrics     *prometheus.CounterVec
	// memory is Config.MemoryBytes, and deliveries the half of it that event streams and claims may use.
	memory, deliveries *membudget.Semaphore
	// serving is canceled when the server drains, which ends long polls and event streams.
	serving  context.Context
	drain    context.CancelCauseFunc
	draining atomic.Bool
	// idleSessions maps an idle net.Conn to the *api.Session of its last request; see endSession.
	idleSessions sync.Map
	// clients maps a net.Conn that has sent an API request to its *client.
	clients sync.Map
	// unusedConns is the set of connections that have not sent a request yet.
	unusedConns sync.Map
	// shuttingDown is set before the unused connections are closed.
	shuttingDown atomic.Bool
}

// New returns a server. It fails with status.UsageError if a host name or origin is malformed.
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
	b, err := newBrowserGuard(cfg.Hosts, cfg.Origins)
	if err != nil {
		return nil, err
	}
	b.authRequired = cfg.Service.RequiresLogin()
	cfg.MemoryBytes = cmp.Or(cfg.MemoryBytes, MemoryBytes)
	s := &Server{
		ready: cfg.Ready, service: cfg.Service, log: cfg.Log, browsers: b, routes: table(), connections: cfg.MaxConnections,
		memory: membudget.NewSemaphore(cfg.MemoryBytes), deliveries: membudget.NewSemaphore(cfg.MemoryBytes / 2), local: cfg.Local, stall: cfg.Stall,
		metrics: newMetrics(), tls: cfg.TLS, throttle: cfg.Throttle, inSync: cfg.InSync, active: cfg.Active,
	}
	if s.console, err = newConsoleFiles(cfg.Console); err != nil {
		return nil, err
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
	s.serving, s.drain = context.WithCancelCause(context.Background())
	s.http = &http.Server{
		Handler:           s.handler(cfg.Metrics),
		ReadHeaderTimeout: ReadTimeout,
		ReadTimeout:       ReadTimeout,
		WriteTimeout:      WriteTimeout,
		IdleTimeout:       IdleTimeout,
		MaxHeaderBytes:    MaxHeaderBytes,
		ErrorLog:          slog.NewLogLogger(cfg.Log.Handler(), slog.LevelDebug),
		ConnState:         s.trackConn,
		BaseContext:       listenerContext,
		ConnContext:       func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) },
	}
	// Many clients open a spare connection. On shutdown, net/http would wait 5 seconds for a request on it.
	s.http.RegisterOnShutdown(func() {
		s.shuttingDown.Store(true)
		s.unusedConns.Range(func(c, _ any) bool {
			_ = c.(net.Conn).Close() // no request is in flight on it
			return true
		})
	})
	return s, nil
}

// MemoryInUse returns the part of Config.MemoryBytes that requests have reserved.
func (s *Server) MemoryInUse() int64 { return s.memory.InUse() }

// trackConn updates the connection count and unusedConns when a connection changes state.
func (s *Server) trackConn(c net.Conn, now http.ConnState) {
	switch now {
	case http.StateNew:
		s.open.Add(1)
		s.unusedConns.Store(c, nil)
		if s.shuttingDown.Load() { // accepted just before the listener closed, after Shutdown closed the unused connections
			_ = c.Close()
		}
		return
	case http.StateClosed, http.StateHijacked:
		s.open.Add(-1)
		s.closeIdleSession(c)
		s.forgetClient(c)
	}
	s.unusedConns.Delete(c)
}

// reservedConnections is the number of connections accepted beyond the limit. API requests are rejected while
// the limit is exceeded, but health checks and metrics still get through.
const reservedConnections = 64

// Serve accepts connections on l until l fails or Shutdown is called. It returns nil after Shutdown.
func (s *Server) Serve(l net.Listener) error {
	l = limit(l, s.connections+reservedConnections)
	if s.tls != nil {
		l = tlsconf.Listen(l, s.tls, s.throttle, s.connections)
	}
	err := s.http.Serve(l)
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

// errDraining ends the requests that are waiting when the server begins to shut down.
var errDraining = sentinel.New(status.Unavailable, "the broker is stopping")

// PrepareShutdown directs clients to other nodes while it keeps serving them: it fails the readiness probe, and closes
// each connection after its next response.
func (s *Server) PrepareShutdown() { s.draining.Store(true) }

// Drain calls PrepareShutdown, ends event streams, and completes long polls with an empty response.
func (s *Server) Drain() {
	s.PrepareShutdown()
	s.drain(errDraining)
}

// Shutdown drains the server, stops accepting connections and waits for the requests in flight. If ctx is done
// first, it closes their connections.
func (s *Server) Shutdown(ctx context.Context) error {
	s.Drain()
	if err := s.http.Shutdown(ctx); err != nil {
		return s.http.Close()
	}
	return nil
}
