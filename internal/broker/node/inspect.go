package node

import (
	"cmp"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer"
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
	page := new(quirev1.ListClientsResponse)
	return page, b.callNode(ctx, node, peer.Bulk, membership.TypeListClients, q, page)
}

// CloseClientOn closes a client connection of another node.
func (b *Broker) CloseClientOn(ctx context.Context, node string, q *quirev1.CloseClientRequest) error {
	return b.callNode(ctx, node, peer.Small, membership.TypeCloseClient, q, &peerpb.Done{})
}

func (b *Broker) callNode(ctx context.Context, name string, lane peer.Lane, t peer.Type, req, res wire.Message) error {
	if err := b.RequireFeature(feature.Inspection, "access to the clients of other nodes"); err != nil {
		return err
	}
	nodes := b.Topics.Nodes()
	i := slices.IndexFunc(nodes, func(n *catalog.Node) bool { return n.Name == name && !n.Lost })
	if i < 0 {
		return status.New(status.InvalidArgument, "node %q not found: see `quire cluster nodes`", name)
	}
	_, err := b.cluster.Call(ctx, nodes[i].Store, lane, t, req, res)
	return err
}

// handleInspection handles a request from another node to report this node's disk and traffic figures, or to
// list or close its client connections. It returns false for any other request.
func (b *Broker) handleInspection(m *peer.Message, answer func(peer.Message, error)) bool {
	if m.Type != membership.TypeUsage && m.Type != membership.TypeListClients && m.Type != membership.TypeCloseClient {
		return false
	}
	b.Topics.RespondAsync(b.Topics.Context(), m, answer, func(context.Context) (wire.Message, []byte, error) {
		res, err := b.inspect(m)
		return res, nil, err
	})
	return true
}

func (b *Broker) inspect(m *peer.Message) (wire.Message, error) {
	clients, _ := b.clients.Load().(ClientHandler)
	switch {
	case m.Type == membership.TypeUsage:
		return b.usage(), nil
	case clients == nil:
		return nil, status.New(status.Unavailable, "node %s is starting and serves no clients yet", b.name())
	case m.Type == membership.TypeListClients:
		var q quirev1.ListClientsRequest
		if err := q.UnmarshalVT(m.Body); err != nil {
			return nil, err
		}
		return clients.ListLocalClients(&q)
	}
	var q quirev1.CloseClientRequest
	if err := q.UnmarshalVT(m.Body); err != nil {
		return nil, err
	}
	return &peerpb.Done{}, clients.CloseLocalClient(&q)
}
