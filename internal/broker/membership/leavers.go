package membership

import (
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer"
)

// leaveTimeout is the maximum time that a drained node stays connected after its removal. The node needs this
// time to learn of the removal from the catalog, respond to its clients and stop.
const leaveTimeout = 15 * time.Second

// leavers tracks draining nodes. Each maps to the deadline for disconnecting it, which is zero until the node
// is removed.
type leavers struct {
	mu    sync.Mutex
	nodes map[ident.StoreID]time.Time
}

// connected reports whether to stay connected to n, because it is a member or was recently removed after
// draining. It also records whether n is draining, and starts the disconnect deadline once a draining node is
// removed.
func (l *leavers) connected(n *catalog.Node) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	until, drained := l.nodes[n.Store]
	switch {
	case !n.Lost && n.Draining && !drained:
		if l.nodes == nil {
			l.nodes = map[ident.StoreID]time.Time{}
		}
		l.nodes[n.Store] = time.Time{}
	case !n.Lost && !n.Draining:
		delete(l.nodes, n.Store)
	case n.Lost && drained && until.IsZero():
		until = time.Now().Add(leaveTimeout)
		l.nodes[n.Store] = until
	}
	return !n.Lost || time.Now().Before(until)
}

// expire drops the removed nodes that have gone silent or passed their deadline, and reports whether there were
// any.
func (l *leavers) expire(silence func(ident.StoreID) time.Duration) (any bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for store, until := range l.nodes {
		if !until.IsZero() && (time.Now().After(until) || silence(store) >= deadAfter) {
			delete(l.nodes, store)
			any = true
		}
	}
	return any
}

// connect updates the mesh's peers from the catalog, and stops this node if the catalog marks it as lost.
func (c *Cluster) connect() {
	var peers []peer.Peer
	for _, n := range c.Nodes() {
		if n.Peer != "" && c.leavers.connected(n) {
			peers = append(peers, peer.Peer{Store: n.Store, Addr: n.Peer})
		}
	}
	c.control.ViewRoot(func(s *catalog.State) {
		if err := s.CheckNotLost(c.Owner.Store); err != nil {
			c.setRejected(err)
		}
	})
	if len(peers) > 0 {
		c.mesh.SetPeers(peers)
	}
}

// members returns the catalog's nodes for Raft membership decisions.
func (c *Cluster) members() []*catalog.Node { return c.leavers.keepDraining(c.Nodes()) }

// keepDraining changes the removed nodes that are still connected back into draining ones. They then receive catalog updates
// until they disconnect, but get no vote.
func (l *leavers) keepDraining(nodes []*catalog.Node) []*catalog.Node {
	for i, n := range nodes {
		if n.Lost && l.connected(n) {
			leaving := *n
			leaving.Lost, leaving.Draining = false, true
			nodes[i] = &leaving
		}
	}
	return nodes
}
