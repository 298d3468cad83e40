package membership

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/status"
)

// A node that already has a catalog still checks with other nodes for conditions that its own catalog cannot
// reveal: that it belongs to the wrong cluster, or that it has been removed.

// errForeign means that the store belongs to a different cluster than the one that it is configured to join.
var errForeign = errors.New("this data directory belongs to a different cluster: join with an empty directory, or remove the join setting")

// StandaloneError returns the error for opening a cluster member's store as a standalone broker. Such a broker
// could not reach a quorum, so it could never write.
func StandaloneError(members int) error {
	return status.New(status.InvalidArgument,
		"this data directory belongs to a cluster with %d members: start the node with the cluster's secret-file", members)
}

// checkSameCluster returns an error if this node is a single-node cluster but its join list leads to a
// different cluster. The operator would otherwise assume that its records are replicated. Unreachable addresses
// are ignored, because the cluster's first node may have the same join list as the others.
func (c *Cluster) checkSameCluster(ctx context.Context, id ident.Incarnation) error {
	if len(c.control.Root().Membership().Members) > 1 || !c.id.Load().IsZero() && id.IsZero() {
		// This node is already in a cluster with other nodes, or is about to be, so there is nothing to check.
		return nil
	}
	cfg := c.peerConfig()
	cfg.Cluster = nil // present no cluster ID, or the handshake would fail without returning the other node's
	for _, addr := range c.cfg.Join {
		// An empty join request is always rejected, so it has no side effects.
		if _, theirs, _ := rpc.Join.CallAddress(ctx, cfg, addr, &peerpb.JoinRequest{}); !theirs.IsZero() && theirs != id {
			return status.New(status.InvalidArgument, "join via %s: %w", addr, errForeign)
		}
	}
	return nil
}

// setRejected records why this node cannot join or remain in the cluster.
func (c *Cluster) setRejected(err error) {
	select {
	case c.rejected <- err:
	default: // an error is already pending
	}
}

// Refused returns a channel that delivers the reason if this node cannot join or remain in the cluster.
func (c *Cluster) Refused() <-chan error { return c.rejected }

// onConnectError handles the failure of an outbound connection. It stops this node if a peer reports that its
// data directory is outdated, or keeps reporting that it is in use.
func (c *Cluster) onConnectError(err error) {
	if errors.As(err, new(peerRejection)) {
		return
	}
	switch status.CodeOf(err) {
	case status.DataOutdated:
		c.setRejected(err)
	case status.DataLocked:
		// Allow a grace period: a process that was just killed may still be considered alive.
		if c.locked.extend(time.Now()) > rejectionTimeout {
			c.setRejected(err)
		}
	}
}

// rejectionStreak measures for how long this node has been rejected without a break.
type rejectionStreak struct {
	mu          sync.Mutex
	first, last time.Time
}

// maxRejectionGap is the longest pause within a streak. A rejected node dials again within half a second.
const maxRejectionGap = rejectionTimeout / 2

// extend records a rejection, and returns the length of the streak.
func (s *rejectionStreak) extend(now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.last) > maxRejectionGap {
		s.first = now
	}
	s.last = now
	return now.Sub(s.first)
}

func (s *rejectionStreak) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = time.Time{}
}

// checkRemoved stops this node if it was removed from the cluster while running. A removed node is not
// notified, so it has to ask.
func (c *Cluster) checkRemoved() {
	if err := c.replaced(c.Context); err != nil {
		c.setRejected(err)
	}
}

// replaced asks the known nodes whether this one has been removed or replaced, and returns their error if so.
// The local catalog cannot tell, because a removed node no longer receives Raft updates.
//
// The same holds for a node that has missed the replacement of the secret. It gets an error once so many nodes reject its
// secret that it cannot be part of a majority. Fewer do not count, because they may be the ones with the wrong secret.
func (c *Cluster) replaced(ctx context.Context) error {
	nodes := slices.DeleteFunc(slices.Clone(c.Nodes()), func(n *catalog.Node) bool { return n.Lost })
	var rejecting []string
	for _, n := range nodes {
		if n.Store == c.Owner.Store || n.Peer == "" {
			continue
		}
		switch _, _, err := c.callJoin(ctx, n.Peer); status.CodeOf(err) {
		case status.NodeLost:
			return err
		case status.Unauthorized:
			rejecting = append(rejecting, n.Name)
		}
	}
	if len(rejecting) > 0 && 2*len(rejecting) >= len(nodes) {
		return status.New(status.Unauthorized, "this node's secret is rejected by %s: put the cluster's current secret into secret-file",
			strings.Join(rejecting, ", "))
	}
	return nil
}
