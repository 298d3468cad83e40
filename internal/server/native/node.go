package native

import (
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/api"
)

// Node returns the service of a broker without authentication.
//
// Deprecated: Use api.New.
func Node(b *node.Broker, c *coordinator.Coordinator) *api.Service {
	return api.New(api.Config{Backend: api.NodeBackend(b, c)})
}
