package daemon

import (
	"context"
	"sync/atomic"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/authz"
	httpfront "github.com/quirelog/quire/internal/server/http"
	"github.com/quirelog/quire/internal/server/native"
	"github.com/quirelog/quire/internal/server/redis"
	"github.com/quirelog/quire/status"
)

// authenticator logs clients in, and adapts the resulting session to each server's Login type.
type authenticator struct {
	guard  *authz.Guard
	broker *node.Broker
	coord  *coordinator.Coordinator
	// catalogSynced is true once this node has caught up with the catalog. Until then it may not know a
	// recently created token.
	catalogSynced *atomic.Bool
}

// errStarting rejects logins after a restart until the catalog is current. The stored catalog may be
// arbitrarily old, and would accept tokens that were revoked while the node was down.
var errStarting = status.New(status.Unavailable,
	"the broker is starting and cannot authenticate clients until it reaches a majority of the cluster")

// ready returns an error unless the broker serves and clients can log in.
func (c authenticator) ready() error {
	if !c.catalogSynced.Load() {
		return errStarting
	}
	return c.broker.Ready()
}

func (c authenticator) login(claim tlsconf.Credentials) (*authz.Session, error) {
	if !c.catalogSynced.Load() {
		return nil, errStarting
	}
	return c.guard.Login(claim, c.broker, c.coord)
}

// unrestricted returns the broker without authorization checks, for a server that does not require
// authentication.
func (c authenticator) unrestricted() native.Broker {
	return unrestrictedBroker{native.Node(c.broker, c.coord), c.guard}
}

type unrestrictedBroker struct {
	native.Broker
	guard *authz.Guard
}

// Access serves access requests without authorization, since every client already has full access.
func (o unrestrictedBroker) Access(ctx context.Context, q *quirev1.AccessRequest) (*quirev1.AccessResponse, error) {
	return o.guard.HandleAccess(ctx, nil, q)
}

func (c authenticator) native(claim tlsconf.Credentials) (native.Login, error) {
	s, err := c.login(claim)
	if err != nil {
		return native.Login{}, err
	}
	return native.Login{Broker: nativeAdapter{s.Broker}, Meter: s.Broker.Meter(), Over: s.Over, Done: s.Close}, nil
}

func (c authenticator) http(claim tlsconf.Credentials) (httpfront.Login, error) {
	s, err := c.login(claim)
	if err != nil {
		return httpfront.Login{}, err
	}
	who := s.Broker.Principal()
	return httpfront.Login{
		Broker: s.Broker, Coordinator: s.Broker, Monitor: who.Monitor, Admin: who.Admin, Over: s.Over, Done: s.Close,
		Tenant: who.Tenant, Meter: s.Broker.Meter(), ReadScope: s.Scope, NewReadToken: s.NewReadToken,
	}, nil
}

func (c authenticator) redis(claim tlsconf.Credentials) (redis.Login, error) {
	s, err := c.login(claim)
	if err != nil {
		return redis.Login{}, err
	}
	return redis.Login{Tenant: s.Broker.Principal().Tenant, Meter: s.Broker.Meter(), Over: s.Over, Done: s.Close, May: func(change bool, topic string) error {
		if change {
			return s.Broker.Authorize(acl.Write, topic)
		}
		return s.Broker.Authorize(acl.Read, topic)
	}}, nil
}

// nativeAdapter adapts the return type of authz.Broker.Subscribe to the native server's interface.
type nativeAdapter struct{ *authz.Broker }

func (b nativeAdapter) Subscribe(ctx context.Context, req logreader.SubscribeRequest) (native.Subscription, error) {
	s, err := b.Broker.Subscribe(ctx, req)
	if err != nil {
		return nil, err
	}
	return s, nil
}
