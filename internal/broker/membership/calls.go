package membership

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// notify sends a one-way message on the connection for small messages. It may be lost.
func (c *Cluster) notify(to ident.StoreID, t peer.Type, m wire.Message) {
	if body, err := rpc.Marshal(m); err == nil {
		c.mesh.Send(to, peer.Small, peer.Message{Type: t, Body: body})
	}
}

// SendReplica sends a replication message to another store. Record batches use the bulk connection, and so do
// the messages that seal a segment and must not overtake those batches. All other messages use the connection
// for small messages.
func (c *Cluster) SendReplica(m *quorum.Message) {
	if c == nil {
		return
	}
	lane := peer.Small
	switch m.Kind {
	case quorum.Append, quorum.Seal, quorum.Fetched:
		lane = peer.Bulk
	}
	c.mesh.Send(m.To, lane, peer.Message{Type: rpc.TypeReplica, Body: quorum.AppendMessage(nil, m)}, m.Batches...)
}

// Connected reports whether this node has a connection to another store. The connections of a killed process close well before
// the cluster considers it dead.
func (c *Cluster) Connected(s ident.StoreID) bool {
	outbound, _ := c.mesh.Links(s)
	return outbound
}

// Nodes returns all nodes in the catalog, including lost ones.
func (c *Cluster) Nodes() []*catalog.Node { return c.control.Nodes() }
