package node

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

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
		return nil, status.New(status.Unavailable, "node %s is starting and serves no clients yet", b.cfg.Cluster.Name)
	}
	return clients, nil
}
