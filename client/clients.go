package client

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Connection describes a client's connection to a broker.
type Connection struct {
	// ID identifies the connection for [Admin.CloseConnection].
	ID string
	// Node is empty for a standalone broker.
	Node string
	// Protocol is "native", "http" or "redis".
	Protocol string
	// Identity is empty if the broker does not require authentication.
	Identity, Tenant string
	Address          string
	// Name is the name of the application, and Library the name and version of its client library. The client reports
	// both, so they may be empty or untrue.
	Name, Library string
	Connected     time.Time
	// Reads, Writes and Consumes list the topics that the connection has read, written, and consumed through a
	// group or queue. The broker records up to 16 topics for each connection, and sets MoreTopics if there were
	// more.
	Reads, Writes, Consumes []string
	MoreTopics              bool
}

// ConnectionQuery selects a page of connections. Its zero value selects the first 100 of all.
type ConnectionQuery struct {
	// Identity, Topic and Protocol are filters, unless they are empty.
	Identity, Topic, Protocol string
	// Cursor selects the page. It is empty for the first page, and otherwise the previous page's
	// [ConnectionPage.Next].
	Cursor string
	// Limit is the maximum size of the page, up to 1,000.
	Limit int
}

// ConnectionPage is a part of the list of connections.
type ConnectionPage struct {
	Connections []Connection
	// Next is the cursor of the next page of connections. It is empty on the last page.
	Next string
	// Unreachable maps the name of each node whose connections could not be listed to the reason for the
	// failure.
	Unreachable map[string]string
}

// Connections returns a page of the client connections of all nodes and protocols, ordered by node and then by age. It
// requires the monitor or admin role.
func (a *Admin) Connections(ctx context.Context, q ConnectionQuery) (ConnectionPage, error) {
	if q.Limit < 0 {
		return ConnectionPage{}, invalid("limit must not be negative, got %d", q.Limit)
	}
	var m quirev1.ListClientsResponse
	err := a.c.request(ctx, &quirev1.ListClientsRequest{
		After: q.Cursor, Limit: uint32(min(q.Limit, 1000)), Identity: q.Identity, Topic: q.Topic, Protocol: q.Protocol,
	}, &m, "listing connections")
	page := ConnectionPage{Next: m.Next, Unreachable: m.Unreachable}
	for _, c := range m.Clients {
		page.Connections = append(page.Connections, Connection{
			ID: c.Id, Node: c.Node, Protocol: c.Protocol, Identity: c.Identity, Tenant: c.Tenant, Address: c.Address,
			Name: c.Name, Library: c.Library, Connected: time.UnixMicro(c.ConnectedUs),
			Reads: c.Reads, Writes: c.Writes, Consumes: c.Consumes, MoreTopics: c.MoreTopics,
		})
	}
	return page, err
}

// CloseConnection closes a client connection on any node. Most clients reconnect at once; use [Admin.Revoke] to
// prevent that. It requires the admin role, and fails with [github.com/quirelog/quire/status.InvalidArgument]
// if there is no such connection.
func (a *Admin) CloseConnection(ctx context.Context, id string) error {
	return a.c.request(ctx, &quirev1.CloseClientRequest{Id: id}, &quirev1.CloseClientResponse{}, "closing connection "+id)
}
