package membership

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/status"
)

// invite sends the list of cluster members to an empty node that was found at a member's address, so that the
// node can join without a join list. At most one invitation per member is in flight. Older versions reject the
// connection while they are not in a cluster, and so never receive the message.
func (c *Cluster) invite(member ident.StoreID) {
	if _, inFlight := c.inviting.LoadOrStore(member, true); inFlight {
		return
	}
	c.Go(func() {
		defer c.inviting.Delete(member)
		nodes := c.Nodes()
		at := slices.IndexFunc(nodes, func(n *catalog.Node) bool { return n.Store == member && !n.Lost })
		if at < 0 {
			return
		}
		ctx, cancel := context.WithTimeout(c.Context, probeTimeout)
		defer cancel()
		// If the invitation fails, it is sent again the next time that this node dials the address.
		_, _, _ = rpc.Invite.CallAddress(ctx, c.peerConfig(), nodes[at].Peer, c.roster())
	})
}

// roster lists the nodes that belong to the cluster.
func (c *Cluster) roster() *peerpb.JoinResponse {
	res := &peerpb.JoinResponse{}
	for _, n := range c.Nodes() {
		if !n.Lost {
			res.Nodes = append(res.Nodes, nodeToPB(n))
		}
	}
	return res
}

// acceptInvitation handles a cluster's invitation to this empty node by storing the member addresses at which
// it can join. It accepts the invitation only if the cluster has a member with this node's name, because a node
// with another name may be meant for a different cluster.
func (c *Cluster) acceptInvitation(_ context.Context, roster *peerpb.JoinResponse) (*peerpb.Done, error) {
	var others []string
	for _, n := range roster.Nodes {
		if n.Name != c.cfg.Name {
			others = append(others, n.Peer)
		}
	}
	if len(others) == len(roster.Nodes) {
		return nil, status.New(status.InvalidArgument, "the cluster has no node named %s", c.cfg.Name)
	}
	c.sightings.invite(others)
	return &peerpb.Done{}, nil
}
