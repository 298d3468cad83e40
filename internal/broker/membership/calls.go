package membership

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/status"
)

// Message types between brokers.
const (
	_ peer.Type = iota
	typeRaft
	typeReplica
	typePresence
	typeRenewal
	typeGrant
	typeJoin
	typePropose
	TypeProduce
	TypeReach
	TypeRead
	TypeSeek
	TypeCount
	TypeReshape
	TypeTake
	TypeCloseProducer
	TypeWriteKey
	TypeReadKey
	TypeScanKeys
	TypeCompact
	TypeCoordinate
	TypeGiveUp
	TypeMissing     // requires feature level 2
	TypeWriteKeys   // requires feature level 5
	TypeReadKeys    // requires feature level 5
	TypeRefresh     // requires feature level 6
	TypeUsage       // requires feature level 6
	TypeListClients // requires feature level 6
	TypeCloseClient // requires feature level 6
	TypeDeliver     // requires feature level 7
	TypeWritten     // requires feature level 7
	TypeErase       // requires feature level 9
	TypeHold        // requires feature level 9
	TypeRelease     // requires feature level 9
)

// Request types for nodes that are not in a cluster.
const (
	typeFounding peer.Type = 128 + iota
	typeInvite
)

var errAlone = status.New(status.Unavailable, "this broker is not part of a cluster")

// Marshal encodes a message.
func Marshal(m wire.Message) ([]byte, error) {
	b := make([]byte, m.SizeVT())
	_, err := m.MarshalToSizedBufferVT(b)
	return b, err
}

// notify sends a one-way message on the connection for small messages. It may be lost.
func (c *Cluster) notify(to ident.StoreID, t peer.Type, m wire.Message) {
	if body, err := Marshal(m); err == nil {
		c.Send(to, peer.Small, peer.Message{Type: t, Body: body})
	}
}

// Send sends a one-way message, which may be lost. It is a no-op on a nil Cluster.
func (c *Cluster) Send(to ident.StoreID, l peer.Lane, m peer.Message) {
	if c != nil {
		c.mesh.Send(to, l, m)
	}
}

// Start sends a request to another broker without blocking, and calls answered with the result.
func (c *Cluster) Start(to ident.StoreID, l peer.Lane, m peer.Message, answered func(peer.Message, error)) {
	c.mesh.Start(to, l, m, nil, answered)
}

// Call sends a request to another broker, decodes the response into res and returns its payload.
func (c *Cluster) Call(ctx context.Context, to ident.StoreID, l peer.Lane, t peer.Type, req, res wire.Message, payload ...[]byte) ([]byte, error) {
	if c == nil {
		return nil, errAlone
	}
	body, err := Marshal(req)
	if err != nil {
		return nil, err
	}
	answer, err := c.mesh.Call(ctx, to, l, peer.Message{Type: t, Body: body}, payload...)
	if err == nil {
		err = res.UnmarshalVT(answer.Body)
	}
	return answer.Payload, err
}

// SendReplica sends a replication message to another store. Record batches use the bulk connection, and so do
// the messages that seal a segment and must not overtake those batches. All other messages use the connection
// for small messages.
func (c *Cluster) SendReplica(m *quorum.Message) {
	if c == nil {
		return
	}
	if !c.Members.Level().Has(feature.DiskReserve) {
		m.Priority = batch.Ordinary
	}
	lane := peer.Small
	switch m.Kind {
	case quorum.Append, quorum.Seal, quorum.Fetched:
		lane = peer.Bulk
	}
	c.mesh.Send(m.To, lane, peer.Message{Type: typeReplica, Body: quorum.AppendMessage(nil, m)}, m.Batches...)
}

// Nodes returns all nodes in the catalog, including lost ones.
func (c *Cluster) Nodes() []*catalog.Node { return c.control.Nodes() }
