package node

import (
	"cmp"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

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
func (b *Broker) Directory() Directory {
	d := Directory{Level: b.Level()}
	if b.cluster == nil {
		return d
	}
	brokers, _ := b.Brokers()
	d.ID, d.Self = brokers.Cluster, b.name()
	for _, n := range b.Topics.Nodes() {
		if !n.Lost {
			d.Nodes = append(d.Nodes, DirectoryEntry{n.Name, n.HTTP})
		}
	}
	slices.SortFunc(d.Nodes, func(x, y DirectoryEntry) int { return cmp.Compare(x.Name, y.Name) })
	return d
}

// name returns the node's name, which is empty on a single-node broker.
func (b *Broker) name() string {
	if b.cluster == nil {
		return ""
	}
	return b.cfg.Cluster.Name
}

// ClientHandler lists, describes and closes this node's client connections at the request of other nodes.
type ClientHandler interface {
	ListLocalClients(q *quirev1.ListClientsRequest) (*quirev1.ListClientsResponse, error)
	CloseLocalClient(q *quirev1.CloseClientRequest) error
	// Authorities returns the certificate authorities that the node's servers use, and ReportAuthorities describes them
	// and their clients in r.
	Authorities() tlsconf.Authorities
	ReportAuthorities(r *quirev1.NodeCredentials)
}

// SetClientHandler installs the handler through which other nodes list and close this node's client
// connections. Until then, the node reports no connections.
func (b *Broker) SetClientHandler(h ClientHandler) { b.clients.Store(h) }

// ListClientsOn returns a page of the client connections of another node.
func (b *Broker) ListClientsOn(ctx context.Context, node string, q *quirev1.ListClientsRequest) (*quirev1.ListClientsResponse, error) {
	store, err := b.inspectedStore(node)
	if err != nil {
		return nil, err
	}
	return rpc.ListClients.Call(ctx, b.rpc, store, q)
}

// CloseClientOn closes a client connection of another node.
func (b *Broker) CloseClientOn(ctx context.Context, node string, q *quirev1.CloseClientRequest) error {
	store, err := b.inspectedStore(node)
	if err == nil {
		_, err = rpc.CloseClient.Call(ctx, b.rpc, store, q)
	}
	return err
}

// inspectedStore returns the store of the named node, if the cluster lets other nodes access its clients.
func (b *Broker) inspectedStore(name string) (ident.StoreID, error) {
	if err := b.RequireFeature(feature.Inspection, rpc.ListClients.Name); err != nil {
		return ident.StoreID{}, err
	}
	nodes := b.Topics.Nodes()
	i := slices.IndexFunc(nodes, func(n *catalog.Node) bool { return n.Name == name && !n.Lost })
	if i < 0 {
		return ident.StoreID{}, status.New(status.InvalidArgument, "node %q not found: see `quire cluster nodes`", name)
	}
	return nodes[i].Store, nil
}

func (b *Broker) handleListClients(_ context.Context, q *quirev1.ListClientsRequest) (*quirev1.ListClientsResponse, error) {
	clients, err := b.localClients()
	if err != nil {
		return nil, err
	}
	return clients.ListLocalClients(q)
}

func (b *Broker) handleCloseClient(_ context.Context, q *quirev1.CloseClientRequest) (*peerpb.Done, error) {
	clients, err := b.localClients()
	if err != nil {
		return nil, err
	}
	return &peerpb.Done{}, clients.CloseLocalClient(q)
}

func (b *Broker) localClients() (ClientHandler, error) {
	clients, ok := b.clients.Load().(ClientHandler)
	if !ok {
		return nil, status.New(status.Unavailable, "node %s is starting and serves no clients yet", b.name())
	}
	return clients, nil
}
