package api

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/broker/erasure"
	"github.com/quirelog/quire/internal/broker/kv/delegation"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/authz"
	"github.com/quirelog/quire/status"
)

// Config configures a Service. Only Backend is required.
type Config struct {
	Backend Backend
	// Guard stores identities. Without one, Admin.Access is not supported.
	Guard *authz.Guard
	// Authenticate checks a client's credentials. If it is nil, all clients are unrestricted.
	Authenticate func(tlsconf.Credentials) (*authz.Session, error)
	// Cluster reaches the other nodes. Without it, the broker reports itself as standalone.
	Cluster Cluster
	// Clients receives the connections. It is required with Cluster.
	Clients *Clients
	// Secrets replaces the secret of the cluster. Without it, Admin cannot rotate credentials.
	Secrets Secrets
	// Eraser erases deleted data. Without one, Admin.Erase is not supported.
	Eraser *erasure.Eraser
	// Delegation runs Redis transactions on the leaders of their keys. Without it, they run on this broker.
	Delegation *delegation.Relay
	// HTTPAddress is the address at which clients reach this broker's HTTP server, if it has one.
	HTTPAddress string
	// ViewNeedsShare shows groups, queues and dead letters only to clients with the permission share.
	ViewNeedsShare bool
}

// Service is the entry point of a broker's request API. It is safe for concurrent use.
type Service struct {
	cfg          Config
	unrestricted *Session
	// keyLocks are lock stripes, indexed by key hash. They serialize this broker's read-modify-write requests on a
	// key, which would otherwise make each other's conditional writes fail.
	keyLocks [256]chan struct{}
	commit   groupCommit
	clients  *Clients
	// clusterID caches the result of ClusterID, which never changes once it is known.
	clusterID atomic.Pointer[string]
}

// New returns a Service. It starts no goroutine and needs no closing.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, clients: cfg.Clients}
	if s.clients == nil {
		s.clients = NewClients("", cfg.Guard)
	}
	s.unrestricted = s.newSession(authz.Unrestricted(cfg.Guard))
	for i := range s.keyLocks {
		s.keyLocks[i] = make(chan struct{}, 1)
	}
	return s
}

// RequiresLogin reports whether clients must present credentials.
func (s *Service) RequiresLogin() bool { return s.cfg.Authenticate != nil }

// Login returns a client's session, which the caller must close. A session counts as one connection in the client's
// quota. A broker without authentication ignores the credentials. A server uses [Connection.Login] instead, so that
// the client is listed.
func (s *Service) Login(c tlsconf.Credentials) (*Session, error) {
	if !s.RequiresLogin() {
		return s.unrestricted, nil
	}
	login, err := s.cfg.Authenticate(c)
	if err != nil {
		return nil, err
	}
	return s.newSession(login), nil
}

func (s *Service) newSession(login *authz.Session) *Session {
	return &Session{
		service: s, backend: &s.cfg.Backend, login: login, who: login.Principal(), meter: login.Meter(),
		backups: sync.OnceValue(s.cfg.Backend.Backups),
	}
}

// Ready returns nil if the broker can serve requests, and the reason otherwise.
func (s *Service) Ready() error { return s.cfg.Backend.State.Ready() }

// Brokers returns the cluster's brokers and a channel that is closed when they change. The channel is nil on a
// single node.
func (s *Service) Brokers() (Brokers, <-chan struct{}) { return s.cfg.Backend.Roster.Brokers() }

// WriteLoops returns the broker's event loops for connections that send many small writes. The writes of one iteration
// are committed together. They may come from different sessions, but none of those may have a quota.
func (s *Service) WriteLoops() *eventloop.Loops { return s.cfg.Backend.State.WriteLoops() }

// lockKey acquires the lock stripe of a key.
func (s *Service) lockKey(ctx context.Context, key string) (unlock func(), err error) {
	stripe := s.keyLocks[xxh3.HashString(key)%uint64(len(s.keyLocks))]
	select {
	case stripe <- struct{}{}:
		return func() { <-stripe }, nil
	case <-ctx.Done():
		return nil, canceled(ctx)
	}
}

// await calls submit and waits until it reports its outcome or ctx is done.
func await[T any](ctx context.Context, submit func(done func(T, error))) (result T, err error) {
	type outcome struct {
		result T
		err    error
	}
	done := make(chan outcome, 1)
	submit(func(result T, err error) { done <- outcome{result, err} })
	select {
	case o := <-done:
		return o.result, o.err
	case <-ctx.Done():
		return result, canceled(ctx)
	}
}

func canceled(ctx context.Context) error {
	return status.New(status.Canceled, "the request was canceled: %w", context.Cause(ctx))
}

func invalid(format string, args ...any) error {
	return status.New(status.InvalidArgument, format, args...)
}
