package membership

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/status"
)

// handler adapts a Cluster to peer.Handler.
type handler struct{ *Cluster }

// Message implements peer.Handler.
func (c handler) Message(from peer.Remote, m peer.Message) {
	var err error
	switch m.Type {
	case rpc.TypeRaft:
		err = c.control.Receive(from.Store, m.Payload)
	case rpc.TypeReplica:
		err = c.replica(from, &m)
	case rpc.TypePresence:
		err = c.presence(&m)
	case rpc.TypeRenewal, rpc.TypeGrant:
		err = c.lease(from, &m)
	default:
		err = c.RPC.Message(from, m)
	}
	if err != nil {
		c.Log.Warn("dropped peer message", "peer", from.Name, "type", m.Type, "err", err)
	}
}

func (c *Cluster) replica(from peer.Remote, m *peer.Message) error {
	q, err := quorum.DecodeMessage(m.Body, m.Payload)
	if err != nil {
		return err
	}
	if q.From != from.Store || q.To != c.Owner.Store {
		return status.New(status.ProtocolViolation, "store %v sent a misaddressed message (from %v to %v)", from.Store, q.From, q.To)
	}
	c.replicas.Receive(&q)
	return nil
}

func (c *Cluster) presence(m *peer.Message) error {
	var p peerpb.Presence
	if err := p.UnmarshalVT(m.Body); err != nil {
		return err
	}
	c.Members.SetVerdict(verdictFromPB(&p))
	return nil
}

// Up implements peer.Handler.
func (c handler) Up(r peer.Remote) {
	c.Log.Info("peer connected", "peer", r.Name, "store", r.Store)
	c.locked.reset()
	c.Members.connections.Add(1)
	c.Go(func() { c.replicas.Connected(r.Store) })
}

// Down implements peer.Handler.
func (c handler) Down(s ident.StoreID) {
	c.Log.Info("peer disconnected", "store", s)
	c.progress.disconnected(s)
	c.RPC.Down(s)
}

// Request implements peer.Handler.
func (c handler) Request(from peer.Remote, m peer.Message, answer func(peer.Message, error)) {
	c.RPC.Request(from, m, answer)
}

// registerHandlers registers the methods for joining, founding and proposing.
func (c *Cluster) registerHandlers() {
	rpc.Join.HandleFrom(c.RPC, c.admit)
	rpc.Founding.Handle(c.RPC, c.confirmEmpty)
	rpc.Invite.Handle(c.RPC, c.acceptInvitation)
	rpc.Propose.Handle(c.RPC, c.handlePropose)
}

func (c *Cluster) handlePropose(ctx context.Context, q *peerpb.ProposeRequest) (*peerpb.Done, error) {
	return &peerpb.Done{}, c.control.Vnode(catalog.Vnode(q.Vnode)).Forwarded(ctx, multiraft.Token(ident.Incarnation(StoreOf(q.Token))), q.Command)
}

// admit registers a joining node in the catalog and returns the list of members. Any member can handle the
// request, because the proposal is forwarded to the leader.
func (c *Cluster) admit(ctx context.Context, from peer.Remote, q *peerpb.JoinRequest) (*peerpb.JoinResponse, error) {
	if c.id.Load().IsZero() {
		return nil, status.New(status.Unavailable, "node %s cannot accept joins: it is not in a cluster yet", c.cfg.Name)
	}
	node := nodeFromPB(q.Node)
	if node.Store != from.Store {
		return nil, status.New(status.ProtocolViolation,
			"store %v tried to join with a different store ID, %v", from.Store, node.Store)
	}
	var self, known, holder *catalog.Node
	var lost error
	c.control.ViewRoot(func(s *catalog.State) {
		self, _ = s.Node(c.Owner.Store)
		known, _ = s.Node(node.Store)
		lost = s.CheckNotLost(node.Store)
		for _, n := range s.Nodes() {
			if n.Name == node.Name && n.Store != node.Store && !n.Lost {
				holder = n
			}
		}
	})
	if lost != nil {
		return nil, lost
	}
	// A founder registers itself just after it has founded the cluster. Until then the list of members would lack the leader.
	if self == nil && node.Store != c.Owner.Store {
		return nil, status.New(status.Unavailable, "node %s cannot accept joins: it is not a member of its cluster yet", c.cfg.Name)
	}
	if err := c.checkJoiner(from, &node); err != nil {
		return nil, err
	}
	put := catalog.PutNode{Node: node}
	put.Node.Joined = c.Clock.Timestamp()
	if known != nil {
		put.Before, put.Node.Joined = known.Process, known.Joined
	}
	if holder != nil && !c.Members.Running(holder.Store) {
		put.Replaces = holder.Store // the node lost its disk and is rejoining with a new store
	}
	if known == nil || known.Process != node.Process {
		if _, err := c.Propose(ctx, put); err != nil {
			return nil, err
		}
	}
	return c.roster(), nil
}

// forward sends a catalog command to the leader of a vnode. It implements controlplane.Config.Forward.
func (c *Cluster) forward(ctx context.Context, leader ident.StoreID, v catalog.Vnode, token multiraft.Token, command []byte) error {
	_, err := rpc.Propose.Call(ctx, c.RPC, leader, &peerpb.ProposeRequest{Token: token[:], Command: command, Vnode: uint32(v)})
	return err
}

// raftTransport implements controlplane.Transport on the mesh.
type raftTransport struct{ c *Cluster }

// Send implements controlplane.Transport. Large frames, such as snapshots, use the bulk lane.
func (t raftTransport) Send(to ident.StoreID, frame []byte) {
	const small = 64 << 10
	lane := peer.Small
	if len(frame) > small {
		lane = peer.Bulk
	}
	t.c.mesh.Send(to, lane, peer.Message{Type: rpc.TypeRaft, Payload: frame})
}
