// Package roster tells clients and operators which nodes a cluster has, and lists and closes the client connections of other
// nodes. Its lists come from the local catalog, so they need no quorum.
package roster

import (
	"cmp"
	"slices"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
)

// Config holds the dependencies of a Roster.
type Config struct {
	Self    ident.StoreID
	Control *controlplane.Control
	Members *membership.Members
	RPC     *rpc.Endpoint
	// Name is the name of the node, or empty on a single-node broker.
	Name string
	// Cluster is nil on a single-node broker.
	Cluster *membership.Cluster
	// Changed must be notified whenever the result of Brokers may have changed.
	Changed *tasks.Notifier
	// Clients is nil if the broker has no servers.
	Clients Clients
}

// Roster lists the nodes of a cluster. It is safe for concurrent use.
type Roster struct{ cfg Config }

// New returns a Roster that answers the requests of other nodes about this node's clients.
func New(cfg Config) *Roster {
	if cfg.Clients != nil {
		serveClients(cfg.RPC, cfg.Clients)
	}
	return &Roster{cfg}
}

// Brokers lists the client addresses of a cluster's brokers, as host:port.
type Brokers struct {
	// Cluster is the cluster ID. It is empty on a single-node broker.
	Cluster string
	// Self is this broker's address, or empty if it is not known.
	Self string
	// Others are the addresses of the other brokers. Clients receive at most the first 64.
	Others []string
	// Degraded is set if clients should prefer another broker; see membership.Members.Degraded.
	Degraded bool
}

// Brokers returns the cluster's brokers and a channel that is closed when they change. The channel is nil on a
// single-node broker.
func (ro *Roster) Brokers() (Brokers, <-chan struct{}) {
	if ro.cfg.Cluster == nil {
		return Brokers{}, nil
	}
	changed := ro.cfg.Changed.Watch()
	list := Brokers{Degraded: ro.cfg.Members.Degraded()}
	ro.cfg.Control.ViewRoot(func(s *catalog.State) {
		if id := s.Cluster(); !id.IsZero() {
			list.Cluster = id.String()
		}
		for _, n := range s.Nodes() {
			switch {
			case n.Lost || n.Listen == "":
			case n.Store == ro.cfg.Self:
				list.Self = n.Listen
			default:
				list.Others = append(list.Others, n.Listen)
			}
		}
	})
	return list, changed
}

// ClientAddresses returns the client addresses of the other nodes, including those that founded the cluster with this
// one and may not have joined yet. An address may appear twice.
func (ro *Roster) ClientAddresses() []string {
	if ro.cfg.Cluster == nil {
		return nil
	}
	brokers, _ := ro.Brokers()
	return append(brokers.Others, ro.cfg.Cluster.Cofounders()...)
}

// Directory lists the nodes of a cluster. On a single-node broker, only Level is set.
type Directory struct {
	// ID is the cluster ID, and Self the name of this node.
	ID, Self string
	// Level is the cluster's feature level.
	Level feature.Level
	// Nodes is sorted by name.
	Nodes []DirectoryEntry
}

// DirectoryEntry is the name of a node and its HTTP address, which may be empty.
type DirectoryEntry struct{ Name, HTTP string }

// Directory returns the nodes in this broker's copy of the catalog.
func (ro *Roster) Directory() Directory {
	d := Directory{Level: ro.cfg.Members.Level()}
	if ro.cfg.Cluster == nil {
		return d
	}
	brokers, _ := ro.Brokers()
	d.ID, d.Self = brokers.Cluster, ro.cfg.Name
	for _, n := range ro.cfg.Control.Nodes() {
		if !n.Lost {
			d.Nodes = append(d.Nodes, DirectoryEntry{n.Name, n.HTTP})
		}
	}
	slices.SortFunc(d.Nodes, func(x, y DirectoryEntry) int { return cmp.Compare(x.Name, y.Name) })
	return d
}
