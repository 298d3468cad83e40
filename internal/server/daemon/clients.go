package daemon

import (
	"sync/atomic"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/authz"
	"github.com/quirelog/quire/status"
)

// authenticator logs clients in once the node is able to.
type authenticator struct {
	guard  *authz.Guard
	broker *node.Broker
	// catalogSynced is true once this node has caught up with the catalog. Until then it may not know a
	// recently created token.
	catalogSynced *atomic.Bool
}

// errStarting rejects logins after a restart until the catalog is current. The stored catalog may be
// arbitrarily old, and would accept tokens that were revoked while the node was down.
var errStarting = status.New(status.Unavailable,
	"the broker is starting and cannot authenticate clients until it reaches a majority of the cluster")

func (c authenticator) login(claim tlsconf.Credentials) (*authz.Session, error) {
	if !c.catalogSynced.Load() {
		return nil, errStarting
	}
	return c.guard.Login(claim)
}
