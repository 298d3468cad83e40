package native

import (
	"context"
	"net"
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// Server serves the native protocol for a broker on any number of listeners.
type Server struct {
	service *api.Service
	cfg     Config
	metrics *metrics
	// node is the ID by which routes name this node, or empty on a single-node broker.
	node string
	// produces and responses are the memory budgets, shared by all connections, for incoming writes and for
	// unsent responses.
	produces  *membudget.Semaphore
	responses *membudget.Semaphore
	// producing is the number of produces and key writes in flight in the broker.
	producing atomic.Int64
	roster    roster
	// The accepting context is canceled, with stopAccepting, when shutdown begins. The running context is
	// canceled, with abort, to tear down all connections.
	accepting     context.Context
	stopAccepting context.CancelFunc
	running       context.Context
	abort         context.CancelFunc
	tasks         sync.WaitGroup // connections
	rejecting     chan struct{}  // semaphore for connections being rejected
	warnTLS       sync.Once
	// readers, writers and workers are the event loops for connections that are busy with key reads, small
	// writes and queue requests, respectively.
	readers, workers eventloop.Loops
	writers          *eventloop.Loops
	saves            saves
	// announcing starts the announce goroutine on the first call to Serve.
	announcing sync.Once

	mu        sync.Mutex
	closing   bool
	listeners map[net.Listener]struct{}
	conns     map[*conn]struct{}
}

// New returns a server for service. It fails if cfg is invalid or the metrics are already registered.
func New(service *api.Service, cfg Config) (*Server, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	m, err := newMetrics(cfg.Registerer)
	if err != nil {
		return nil, err
	}
	s := &Server{
		service:   service,
		cfg:       cfg,
		metrics:   m,
		node:      service.NodeID(),
		produces:  membudget.NewSemaphore(cfg.ProduceBytesInAll),
		responses: membudget.NewSemaphore(cfg.QueuedBytesInAll),
		roster:    roster{clients: map[*conn]struct{}{}},
		rejecting: make(chan struct{}, maxRejections),
		listeners: map[net.Listener]struct{}{},
		conns:     map[*conn]struct{}{},
	}
	s.writers, s.workers.Commit = service.WriteLoops(), s.saves.commit
	s.readers.Commit, s.readers.ReadOnly = service.CombineReads, true
	s.workers.Linger = workersLinger
	s.running, s.abort = context.WithCancel(context.Background())
	s.accepting, s.stopAccepting = context.WithCancel(s.running)
	brokers, _ := service.Brokers()
	s.roster.update(brokers)
	return s, nil
}

// Serve accepts connections on ln. It returns nil after Shutdown or Close, or an error if ln fails permanently.
// It always closes ln.
func (s *Server) Serve(ln net.Listener) error {
	if !s.listen(ln) {
		return ln.Close()
	}
	defer s.unlisten(ln)
	return eventloop.Accept(s.accepting, ln, s.cfg.Log, func(nc net.Conn) {
		s.metrics.accepted.Inc()
		s.admit(nc)
	})
}

// admit starts serving nc, or rejects it if the server is closing or at its connection limit.
func (s *Server) admit(nc net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing {
		_ = nc.Close()
		return
	}
	err := eventloop.Excess(nc)
	if n := len(s.conns); n >= s.cfg.MaxConnections {
		err = status.New(status.LimitReached, "the broker has reached its limit of %d connections", n)
	}
	if err != nil {
		s.metrics.limit(limitConnections)
		s.reject(nc, err)
		return
	}
	c := newConn(s, nc)
	s.conns[c] = struct{}{}
	s.metrics.connections.Inc()
	s.tasks.Add(1)
	go c.run()
}

// RequestBytes returns the memory that is reserved for incoming writes.
func (s *Server) RequestBytes() int64 { return s.produces.InUse() }

// ResponseBytes returns the memory that is reserved for responses.
func (s *Server) ResponseBytes() int64 { return s.responses.InUse() }

// forget unregisters a connection that has ended.
func (s *Server) forget(c *conn) {
	defer s.tasks.Done()
	s.roster.remove(c)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	s.metrics.connections.Dec()
}

func (s *Server) listen(ln net.Listener) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closing {
		s.listeners[ln] = struct{}{}
		s.announcing.Do(func() { s.tasks.Go(s.announce) })
	}
	return !s.closing
}

func (s *Server) unlisten(ln net.Listener) {
	_ = ln.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.listeners, ln)
}

// Shutdown stops the server gracefully. It stops accepting connections and reading requests, waits for requests
// in flight and their responses, and sends each client a final Unavailable error. Long polls and subscriptions
// end with Unavailable immediately. If ctx is done first, Shutdown aborts the remaining connections and returns
// ctx's cause.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	s.closing = true
	s.stopAccepting()
	for ln := range s.listeners {
		_ = ln.Close()
	}
	for c := range s.conns {
		c.stop(errShutdown)
	}
	s.mu.Unlock()

	stop := context.AfterFunc(ctx, s.abort)
	s.tasks.Wait()
	if !stop() {
		return context.Cause(ctx)
	}
	s.abort()
	return nil
}

// Close aborts all connections and waits for their goroutines to exit.
func (s *Server) Close() error {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = s.Shutdown(ctx) // the cancellation error is expected
	return nil
}

var errShutdown = status.New(status.Unavailable, "the broker is shutting down")
