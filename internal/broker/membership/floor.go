package membership

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/status"
)

// A node never exchanges data with a process below feature.Floor (decision 114). The catalog cannot decide that alone: after a whole
// cluster has stopped, it still lists the levels of programs that no longer run. So only a running process counts.
//
// Which of the two must go depends on who came first. A node that the cluster has not registered above the floor is the one that has
// skipped a release, and stops. Any other node keeps the old process out, and carries on.

// errSkippedFloor is in the reason why this node cannot run if it has met a node of an older release.
var errSkippedFloor = errors.New("upgrade all nodes to release " + feature.Floor.Release() + " first, or stop all nodes and then start them with this version")

func (c *Cluster) skippedFloorError(other string) error {
	return status.New(status.NotSupported, "node %s runs a release older than %s, so node %s cannot run this version yet: %w",
		other, feature.Floor.Release(), c.cfg.Name, errSkippedFloor)
}

func (c *Cluster) keptOutError(other string) error {
	return status.New(status.NotSupported, "node %s runs a release older than %s, which this cluster no longer admits: install the version of node %s on it",
		other, feature.Floor.Release(), c.cfg.Name)
}

// CheckFloor returns not_supported if this node has skipped feature.Floor while older nodes are running. Call it after Attach, and
// before the node writes anything that an older release could not read. It is a no-op on a nil Cluster.
func (c *Cluster) CheckFloor() error {
	if c == nil || !c.isArriving() {
		return nil
	}
	return c.checkNoneBelowFloor(c.Nodes())
}

// isArriving reports whether this store is a member that has not run above the floor in its cluster yet.
func (c *Cluster) isArriving() bool {
	select {
	case <-c.joined:
		return false
	default:
		self := c.listed(c.Owner.Store)
		return self != nil && feature.Floor.Includes(self.Level())
	}
}

// listed returns the catalog's entry for a store, or nil.
func (c *Cluster) listed(store ident.StoreID) (n *catalog.Node) {
	c.control.ViewRoot(func(s *catalog.State) { n, _ = s.Node(store) })
	return n
}

// checkNoneBelowFloor contacts the nodes that are listed below the floor, and returns an error if one still runs such a release.
func (c *Cluster) checkNoneBelowFloor(nodes []*catalog.Node) error {
	errs := make([]error, len(nodes))
	var probing sync.WaitGroup
	for i, n := range nodes {
		if n.BelowFloor() && n.Store != c.Owner.Store {
			probing.Go(func() {
				if r, old, err := c.probeFloor(n.Peer); err == nil && old && r.Store == n.Store {
					errs[i] = c.skippedFloorError(n.Name)
				}
			})
		}
	}
	probing.Wait()
	return cmp.Or(errs...)
}

// admitPeer implements peer.Config.Admit for the connections between members.
func (c *Cluster) admitPeer(r peer.Remote) error {
	if err := c.progress.admit(r); err != nil || r.Joining { // checkJoiner decides about a node that wants to join
		return err
	}
	n := c.listed(r.Store)
	if n == nil { // it has joined through another node, which has checked it
		return nil
	}
	switch old, err := c.runsBelowFloor(r, n); {
	case err != nil && n.BelowFloor():
		return err
	case !old: // if it cannot be asked, as after a change of its address, its last registration counts
		return nil
	case c.isArriving():
		err := c.skippedFloorError(r.Name)
		c.setRejected(err)
		return err
	}
	return c.keptOutError(r.Name)
}

// checkJoiner returns an error if a node that asks to be registered as n runs a release below the floor.
func (c *Cluster) checkJoiner(r peer.Remote, n *catalog.Node) error {
	old, err := c.runsBelowFloor(r, n)
	if (old || err != nil) && c.listed(r.Store) == nil {
		c.probed.Delete(r.Store) // dropForgotten does so only for members
	}
	if old {
		return c.keptOutError(n.Name)
	}
	return err
}

// callJoin asks the node at addr to register this one, unless it runs a release below the floor.
func (c *Cluster) callJoin(ctx context.Context, addr string) (*peerpb.JoinResponse, ident.Incarnation, error) {
	cfg := c.peerConfig()
	cfg.Admit = func(r peer.Remote) error {
		known := *cmp.Or(c.listed(r.Store), new(catalog.Node))
		known.Peer = addr
		old, err := c.runsBelowFloor(r, &known)
		if old {
			return c.skippedFloorError(r.Name)
		}
		return cmp.Or(err, c.progress.admit(r))
	}
	return rpc.Join.CallAddress(ctx, cfg, addr, &peerpb.JoinRequest{Node: nodeToPB(ptr(c.self()))})
}

// runsBelowFloor reports whether the process r is below the floor. n is what is known about its node.
func (c *Cluster) runsBelowFloor(r peer.Remote, n *catalog.Node) (bool, error) {
	switch {
	case r.Level != 0:
		return !r.Level.Includes(feature.Floor), nil
	case r.Process == n.Process && n.Level().Includes(feature.Floor):
		return false, nil
	}
	return c.probeProcess(r, n.Peer) // a low level in n may only mean that the node has too many attributes to advertise one
}
