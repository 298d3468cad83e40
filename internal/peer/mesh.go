package peer

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/status"
)

// Peer is a node to keep connected: its store, and HOST:PORT.
type Peer struct {
	Store ident.StoreID
	Addr  string
}

// Mesh is this node's part in the connections between all of them.
type Mesh struct {
	cfg     Config
	metrics *metrics
	clock   clock
	tls     *tls.Config

	discovery discovery
	// over ends, by end, when all connections are cut.
	over  context.Context
	end   context.CancelFunc
	tasks sync.WaitGroup

	mu        sync.RWMutex
	closing   bool
	nodes     map[ident.StoreID]*node
	conns     map[*conn]struct{} // those that run
	listeners map[net.Listener]struct{}
	strangers []net.Conn // accepted and not yet known, the oldest first
	refusal   string     // what the last one was refused for
}

// New makes a Mesh that has no connections yet. It fails if cfg is out of its bounds
// or its metrics are registered already.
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
		cfg: cfg, metrics: metrics, clock: clock{began: time.Now(), patience: cfg.MaxSilence / 10},
		nodes: map[ident.StoreID]*node{}, conns: map[*conn]struct{}{}, listeners: map[net.Listener]struct{}{},
	}
	if m.tls, err = throwAway(); err != nil {
		return nil, err
	}
	m.over, m.end = context.WithCancel(context.Background())
	m.tasks.Go(m.watch)
	return m, nil
}

// Close ends all connections and waits until nothing of the Mesh runs. Calls that
// wait end with an error.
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

// SetPeers keeps these nodes connected and lets go of the others that it dialed. This
// node may be among them and is not dialed, nor is one without an address.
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
		} else if n.forgotten() {
			delete(m.nodes, s)
		}
	}
	for s, addr := range wanted {
		if n := m.node(s); n.addr == "" {
			m.dial(n, addr)
		}
	}
}

// node finds or makes a node, for one who has the lock.
func (m *Mesh) node(s ident.StoreID) *node {
	n := m.nodes[s]
	if n == nil {
		n = m.newNode(s)
		m.nodes[s] = n
	}
	return n
}

// dial begins to keep n connected, when that has ended which was begun before.
func (m *Mesh) dial(n *node, addr string) {
	ctx, cancel := context.WithCancel(m.over)
	before, kept := n.kept, make(chan struct{})
	n.addr, n.stop, n.kept = addr, cancel, kept
	m.tasks.Go(func() {
		defer close(kept)
		defer cancel()
		if before != nil {
			<-before
		}
		n.keep(ctx, addr)
	})
}

// forgotten says whether nothing is left that has to do with n.
func (n *node) forgotten() bool {
	if n.addr != "" || n.in != [lanes]*conn{} {
		return false
	}
	select {
	case <-n.kept:
		return true
	default:
		return n.kept == nil
	}
}

// conn is the connection by which a node is sent to, or nil.
func (m *Mesh) conn(to ident.StoreID, l Lane) *conn {
	m.mu.RLock()
	n := m.nodes[to]
	m.mu.RUnlock()
	if n == nil {
		return nil
	}
	return n.out[l].Load()
}

// unreachable says why there is no connection.
func (m *Mesh) unreachable(to ident.StoreID) error {
	m.mu.RLock()
	n := m.nodes[to]
	m.mu.RUnlock()
	if n != nil {
		if err := n.trouble.Load(); err != nil {
			return status.New(status.Unavailable, "the node with store %v cannot be reached: %v", to, *err)
		}
	}
	return status.New(status.Unavailable, "there is no connection to the node with store %v", to)
}

// Silence is since when nothing was heard of a node, pings included; of one that was
// never heard of, since it is known. Time in which this process itself did not run is
// not counted. When its process is gone, which refuses
// connections, it is at least 2 s.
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

// begin and finish are called by a connection when it runs and when it has ended.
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
