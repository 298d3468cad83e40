// Package clusterops carries out an operator's changes to a cluster: it drains, removes and rebalances [Nodes], splits [Vnodes],
// and can [Recover] from the loss of a majority.
//
// An operation checks that it is safe and then stores a request in the catalog, so that it survives restarts. The data is moved
// afterwards, by package repair and by each node's [Handover].
package clusterops

import (
	"log/slog"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/access"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/repair"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// Config holds the dependencies that the types of this package share.
type Config struct {
	Self    ident.StoreID
	Control *controlplane.Control
	Topics  *topics.Manager
	Members *membership.Members
	Store   *storage.Store
	Access  *access.Catalog
	Log     *slog.Logger
	// Cluster and Repairer are nil on a single-node broker.
	Cluster  *membership.Cluster
	Repairer *repair.Repairer
	// Interval is how often the background loops check for work.
	Interval time.Duration
}

// Nodes changes which nodes belong to the cluster and hold its data. It is safe for concurrent use.
type Nodes struct{ cfg Config }

// NewNodes returns the Nodes of a broker.
func NewNodes(cfg Config) *Nodes { return &Nodes{cfg} }

var errNoNodes = status.New(status.NotSupported, "this broker is not part of a cluster")

func noNode(name string) error {
	return status.NewReason(status.ReasonObjectNotFound, "node %q not found: see `quire cluster nodes`", name)
}
