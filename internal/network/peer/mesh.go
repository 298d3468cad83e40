package peer

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

// Peer is a node to stay connected to, given by its store and its HOST:PORT address.
type Peer struct {
	Store ident.StoreID
	Addr  string
}

// Mesh manages this node's connections to all other nodes.
type Mesh struct {
	cfg     Config
	metrics *metrics
	clock   clock
	tls     *tls.Config

	discovery discovery
	// over is a context whose cancellation closes all connections, and end is its cancel function.
	over  context.Context
	end   context.CancelFunc
	tasks sync.WaitGroup

	mu              sync.RWMutex
	closing         bool
	nodes           map[ident.StoreID]*node
	conns           map[*conn]struct{} // running connections
	listeners       map[net.Listener]struct{}
	unauthenticated []net.Conn // inbound connections still in the handshake, oldest first
	lastRejection   string     // error code of the last rejected handshake
}

// New returns a Mesh with no connections. It fails if cfg is invalid or the metrics are already registered.
func New(cfg Config) (*Mesh, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	metrics, err := newMetrics(cfg.Registerer)
	if err != nil {
		return nil, err
	}
	m := &Mesh{
		cfg: cfg, metrics: metrics, clock: clock{began: time.Now(), maxTickGap: cfg.MaxSilence / 10},
		nodes: map[ident.StoreID]*node{}, conns: map[*conn]struct{}{}, listeners: map[net.Listener]struct{}{},
	}
	if m.tls, err = ephemeralTLSConfig(); err != nil {
		return nil, err
	}
	m.over, m.end = context.WithCancel(context.Background())
	m.tasks.Go(m.watch)
	return m, nil
}

// Close closes all connections and waits for the Mesh's goroutines to exit. Pending calls fail.
func (m *Mesh) Close() {
	m.mu.Lock()
	m.closing = true
	for ln := range m.listeners {
		_ = ln.Close()
	}
	m.mu.Unlock()
	m.end()
	m.tasks.Wait()
}

// SetPeers sets the nodes to stay connected to, and closes the outbound connections to all others. It skips
// this node and peers without an address.
func (m *Mesh) SetPeers(peers []Peer) {
	wanted := map[ident.StoreID]string{}
	for _, p := range peers {
		if p.Store != m.cfg.Self.Store && p.Addr != "" {
			wanted[p.Store] = p.Addr
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closing {
		return
	}
	for s, n := range m.nodes {
		if n.addr != "" && n.addr != wanted[s] {
			n.stop()
			n.addr = ""
		} else if n.unused() {
			delete(m.nodes, s)
		}
	}
	for s, addr := range wanted {
		if n := m.node(s); n.addr == "" {
			m.dial(n, addr)
		}
	}
}

// node returns the state for store s, creating it if necessary. m.mu must be held.
func (m *Mesh) node(s ident.StoreID) *node {
	n := m.nodes[s]
	if n == nil {
		n = m.newNode(s)
		m.nodes[s] = n
	}
	return n
}

// dial starts a goroutine that keeps the given node connected. The goroutine first waits for the node's
// previous dial goroutine to exit. m.mu must be held.
func (m *Mesh) dial(n *node, addr string) {
	ctx, cancel := context.WithCancel(m.over)
	before, kept := n.dialDone, make(chan struct{})
	n.addr, n.stop, n.dialDone = addr, cancel, kept
	m.tasks.Go(func() {
		defer close(kept)
		defer cancel()
		if before != nil {
			<-before
		}
		n.dialLoop(ctx, addr)
	})
}

// unused reports whether n has no address, inbound connection or dial loop, so that it can be removed.
func (n *node) unused() bool {
	if n.addr != "" || n.in != [lanes]*conn{} {
		return false
	}
	select {
	case <-n.dialDone:
		return true
	default:
		return n.dialDone == nil
	}
}

// conn returns the outbound connection to a node on the given lane, or nil.
func (m *Mesh) conn(to ident.StoreID, l Lane) *conn {
	m.mu.RLock()
	n := m.nodes[to]
	m.mu.RUnlock()
	if n == nil {
		return nil
	}
	return n.out[l].Load()
}

// unreachable returns an error that explains why there is no connection to a node.
func (m *Mesh) unreachable(to ident.StoreID) error {
	m.mu.RLock()
	n := m.nodes[to]
	m.mu.RUnlock()
	if n != nil {
		if err := n.lastErr.Load(); err != nil {
			return status.New(status.Unavailable, "the node with store %v is unreachable: %v", to, *err)
		}
	}
	return status.New(status.Unavailable, "not connected to the node with store %v", to)
}

// Silence returns the time since anything, including a ping, was received from a node. For a node that has
// never sent anything, it counts from when the node became known. Time during which this process was paused is
// excluded. If the node refuses connections, which means that its process is gone, the result is at least 2 s.
func (m *Mesh) Silence(s ident.StoreID) time.Duration {
	if s == m.cfg.Self.Store {
		return 0
	}
	m.mu.RLock()
	n := m.nodes[s]
	m.mu.RUnlock()
	if n == nil {
		return m.clock.now()
	}
	return n.silence()
}

// begin registers a running connection, and finish unregisters it.
func (m *Mesh) begin(c *conn) {
	c.node.open.Add(1)
	m.metrics.lanes[c.lane].connections.Inc()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.conns[c] = struct{}{}
}

func (m *Mesh) finish(c *conn) {
	c.node.open.Add(-1)
	m.metrics.lanes[c.lane].connections.Dec()
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.conns, c)
	if c.node.in[c.lane] == c {
		c.node.in[c.lane] = nil
	}
}
