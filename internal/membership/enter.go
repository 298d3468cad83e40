package membership

import (
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/peer"
	"github.com/quirelog/quire/internal/peer/peerpb"
	"github.com/quirelog/quire/status"
)

// A store that is of a cluster already asks the others all the same where its own catalog
// cannot tell that it is wrong.

// errForeign: this store cannot enter the cluster that it is to join.
var errForeign = errors.New("this data directory has a cluster of its own: join with an empty one, or keep it and leave join out")

// Severed refuses to open the store of a cluster's member alone: it could write nothing, and
// would wait for others that it cannot reach.
func Severed(members int) error {
	return status.New(status.InvalidArgument,
		"this data directory is of a cluster with %d members: start it with the cluster's secret-file", members)
}

// knock has the broker at an address take this one in. It gives the cluster of that broker
// also if it refuses.
func knock(ctx context.Context, cfg peer.Config, addr string, q *peerpb.JoinRequest) (*peerpb.JoinResponse, ident.Incarnation, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	res := &peerpb.JoinResponse{}
	body, err := q.MarshalVT()
	if err != nil {
		return res, ident.Incarnation{}, err
	}
	answer, id, err := peer.Join(ctx, cfg, addr, peer.Message{Type: typeJoin, Body: body})
	if err == nil {
		err = res.UnmarshalVT(answer.Body)
	}
	return res, id, err
}

// compare refuses to go on as a cluster of one where this node is to join another: whoever
// started it so would take its records for replicated. Brokers that do not answer are not
// waited for, since one that the others joined may have the same settings as they have.
func (c *Cluster) compare(ctx context.Context, id ident.Incarnation) error {
	if len(c.control.Root().Membership().Members) > 1 || !c.id.Load().IsZero() && id.IsZero() {
		return nil // it has joined, or is about to
	}
	cfg := c.peerConfig()
	cfg.Cluster = nil // else it is refused without a word of the other cluster
	for _, addr := range c.cfg.Join {
		// What names no node is refused, and changes nothing.
		if _, theirs, _ := knock(ctx, cfg, addr, &peerpb.JoinRequest{}); !theirs.IsZero() && theirs != id {
			return status.New(status.InvalidArgument, "join by %s: %w", addr, errForeign)
		}
	}
	return nil
}

// refuse says why this node is none of its cluster, now or any more.
func (c *Cluster) refuse(err error) {
	select {
	case c.refused <- err:
	default: // it is said
	}
}

// Refused has why this node is none of its cluster, now or any more.
func (c *Cluster) Refused() <-chan error { return c.refused }

// refusedBy hears that another node does not take this one.
func (c *Cluster) refusedBy(err error) {
	switch status.CodeOf(err) {
	case status.DataOutdated:
		c.refuse(err)
	case status.DataLocked:
		// One that was killed a moment ago may be taken to live still.
		if c.locked.CompareAndSwap(0, int64(time.Since(c.began))); time.Since(c.began)-time.Duration(c.locked.Load()) > refusedFor {
			c.refuse(err)
		}
	}
}

// askReplaced ends this node if it was removed while it was alive: it hears of that from nobody.
func (c *Cluster) askReplaced() {
	if err := c.replaced(c.Context); err != nil {
		c.refuse(err)
	}
}

// replaced asks the nodes that this store knows whether another one has taken its place.
// Its own catalog does not say so: it has left the group that keeps it.
func (c *Cluster) replaced(ctx context.Context) error {
	for _, n := range c.Nodes() {
		if n.Store == c.Owner.Store || n.Lost || n.Peer == "" {
			continue
		}
		_, _, err := knock(ctx, c.peerConfig(), n.Peer, &peerpb.JoinRequest{Node: nodeToPB(ptr(c.self()))})
		if status.CodeOf(err) == status.NodeLost {
			return err
		}
	}
	return nil
}
