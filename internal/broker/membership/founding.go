package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/status"
)

// An empty data directory does not show whether the node is new or has lost its disk. The node therefore founds a
// cluster only if the nodes in its join list confirm that they are empty too, and no existing cluster is dialing its
// address (decision 041).

// DefaultFoundAfter is how long a server with an empty data directory waits to be dialed by an existing cluster
// before it creates a new one. It is twice the longest interval at which a node dials a missing peer: a dial
// timeout of one second and a pause of half a second.
const DefaultFoundAfter = 3 * time.Second

// probeTimeout is how long a node in the join list has to report whether its data directory is empty.
const probeTimeout = 2 * time.Second

// errClusterExists stops a node that has detected an existing cluster but has no address at which to join it.
// Such a node must not found a second cluster.
var errClusterExists = errors.New("this data directory is empty, but a cluster already exists")

// hasCatalog reports whether this store has founded or joined a cluster, or was restored.
func (c *Cluster) hasCatalog() bool { return len(c.control.Root().Membership().Members) > 0 }

// empty reports whether this node neither has a catalog nor is about to receive one.
func (c *Cluster) empty() bool { return c.id.Load().IsZero() && !c.hasCatalog() }

// foundsAlone reports whether this node may create a cluster without asking others, because its configuration
// names no other node. It is false if the join list has a different address that happens to reach this node:
// that may be a load balancer, which could reach a member of an existing cluster next time.
func (cfg *Config) foundsAlone() bool {
	return len(cfg.Join) == 0 || len(cfg.Join) == 1 && (cfg.Join[0] == cfg.Peer || cfg.Join[0] == cfg.Listener.Addr().String())
}

// joinOrFound tries to join an existing cluster, and founds a new one if there is none and this node is allowed
// to. An error explains why the node is not in a cluster yet.
func (c *Cluster) joinOrFound(ctx context.Context) error {
	joinErr := c.join(ctx)
	if joinErr == nil || c.hasCatalog() || errors.Is(joinErr, errSkippedFloor) {
		return joinErr
	}
	if by, exists := c.sightings.cluster(); exists {
		if c.cfg.foundsAlone() && c.sightings.uninvited() {
			return status.New(status.InvalidArgument,
				"%w: its node at %s is looking for a member at %s. To join that cluster, set join to the peer addresses of its nodes; "+
					"to found a new one, stop those nodes or use another peer address", errClusterExists, by, c.cfg.Peer)
		}
		return fmt.Errorf("a cluster already exists (seen at %s), so this node waits to join it: %w", by, joinErr)
	}
	cofounders, err := c.checkSeeds(ctx)
	switch {
	case errors.Is(err, errNotFounder), err != nil && status.CodeOf(joinErr) == status.Unauthorized:
		return joinErr
	case err != nil:
		return err
	case !c.sightings.quietFor(c.cfg.FoundAfter):
		return errWatching
	}
	c.cofounders.Store(&cofounders)
	return c.control.Found()
}

var (
	errNotFounder = errors.New("another node is responsible for founding the cluster")
	errWatching   = errors.New("waiting for contact from an existing cluster before founding a new one")
)

// checkSeeds asks the nodes in the join list whether they are in a cluster, and returns an error unless their
// responses allow this node to create a new one. It returns the client addresses of the other nodes that are in
// no cluster.
func (c *Cluster) checkSeeds(ctx context.Context) (clients []string, err error) {
	if c.cfg.foundsAlone() {
		return nil, nil
	}
	seeds, clients := make([]planner.Seed, len(c.cfg.Join)), make([]string, len(c.cfg.Join))
	if seeds[0], _ = c.probe(ctx, c.cfg.Join[0]); seeds[0].State != planner.SeedSelf {
		return nil, errNotFounder
	}
	var probing sync.WaitGroup
	for i := 1; i < len(seeds); i++ {
		probing.Go(func() { seeds[i], clients[i] = c.probe(ctx, c.cfg.Join[i]) })
	}
	probing.Wait()
	needed := cmp.Or(c.cfg.FoundWith, max(len(seeds), 2))
	return slices.DeleteFunc(clients, func(addr string) bool { return addr == "" }), planner.CheckFounding(seeds, needed)
}

// probe asks the node at addr whether it is empty, meaning that it belongs to no cluster yet. If so, it also
// returns the node's client address.
func (c *Cluster) probe(ctx context.Context, addr string) (seed planner.Seed, client string) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	res, id, err := rpc.Founding.CallAddress(ctx, c.peerConfig(), addr, &peerpb.Done{})
	switch {
	case errors.Is(err, peer.ErrSelf):
		return planner.Seed{Addr: addr, State: planner.SeedSelf, Store: c.Owner.Store}, ""
	case errors.Is(err, peer.ErrNoResponse), status.CodeOf(err) == status.Unauthorized:
		return planner.Seed{Addr: addr, State: planner.SeedUnreachable}, ""
	case err != nil || !id.IsZero():
		return planner.Seed{Addr: addr, State: planner.SeedOccupied}, ""
	}
	return planner.Seed{Addr: addr, State: planner.SeedEmpty, Store: StoreOf(res.Node.GetStore()), Founder: res.Founder}, res.Node.GetListen()
}

// confirmEmpty responds to a node that wants to create a cluster and asks whether this node belongs to one
// already.
func (c *Cluster) confirmEmpty(context.Context, *peerpb.Done) (*peerpb.FoundingResponse, error) {
	if _, exists := c.sightings.cluster(); exists || !c.empty() {
		return nil, status.New(status.ConditionFailed, "node %s belongs to a cluster or has detected one", c.cfg.Name)
	}
	res := &peerpb.FoundingResponse{Node: nodeToPB(ptr(c.self()))}
	if len(c.cfg.Join) > 0 {
		res.Founder = c.cfg.Join[0]
	}
	return res, nil
}

// Cofounders returns the client addresses of the nodes with which this process founded the cluster. They may not have
// joined yet.
func (c *Cluster) Cofounders() []string {
	if addrs := c.cofounders.Load(); addrs != nil {
		return *addrs
	}
	return nil
}

// Ready returns an error until this store has joined a cluster for the first time. It does not depend on a quorum:
// a member that restarts during an outage can still serve reads.
func (c *Cluster) Ready() error {
	for _, n := range c.Nodes() {
		if n.Store == c.Owner.Store {
			return nil
		}
	}
	return status.New(status.Unavailable, "node %s has not joined a cluster yet: see its log for the reason", c.cfg.Name)
}
