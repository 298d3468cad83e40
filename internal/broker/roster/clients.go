package roster

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/status"
)

// ListClientsOn returns a page of the client connections of another node.
func (ro *Roster) ListClientsOn(ctx context.Context, node string, q *quirev1.ListClientsRequest) (*quirev1.ListClientsResponse, error) {
	store, err := ro.inspectedStore(node)
	if err != nil {
		return nil, err
	}
	return rpc.ListClients.Call(ctx, ro.cfg.RPC, store, q)
}

// CloseClientOn closes a client connection of another node.
func (ro *Roster) CloseClientOn(ctx context.Context, node string, q *quirev1.CloseClientRequest) error {
	store, err := ro.inspectedStore(node)
	if err == nil {
		_, err = rpc.CloseClient.Call(ctx, ro.cfg.RPC, store, q)
	}
	return err
}

// inspectedStore returns the store of the named node.
func (ro *Roster) inspectedStore(name string) (ident.StoreID, error) {
	nodes := ro.cfg.Control.Nodes()
	i := slices.IndexFunc(nodes, func(n *catalog.Node) bool { return n.Name == name && !n.Lost })
	if i < 0 {
		return ident.StoreID{}, status.NewReason(status.ReasonObjectNotFound, "node %q not found: see `quire cluster nodes`", name)
	}
	return nodes[i].Store, nil
}

// Clients lists and closes this node's client connections at the request of other nodes.
type Clients interface {
	ListLocalClients(q *quirev1.ListClientsRequest) (*quirev1.ListClientsResponse, error)
	CloseLocalClient(q *quirev1.CloseClientRequest) error
}

// serveClients answers the requests of ListClientsOn and CloseClientOn.
func serveClients(e *rpc.Endpoint, clients Clients) {
	rpc.ListClients.Handle(e, func(_ context.Context, q *quirev1.ListClientsRequest) (*quirev1.ListClientsResponse, error) {
		return clients.ListLocalClients(q)
	})
	rpc.CloseClient.Handle(e, func(_ context.Context, q *quirev1.CloseClientRequest) (*peerpb.Done, error) {
		return &peerpb.Done{}, clients.CloseLocalClient(q)
	})
}
