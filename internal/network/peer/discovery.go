package peer

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/status"
)

// A node that has lost its disk does not know that it was a member of a cluster, but the other members keep
// dialing its address. They read its hello, see an unexpected store and close the connection without sending
// anything, which looks the same as a TCP health check.
//
// To distinguish the two, a node that is in no cluster (see Config.Vacant) demands TLS. Only a Quire node skips
// the preface and then completes a TLS handshake. Nodes of feature level 1 have no TLS and reply with a version
// mismatch instead. After such a reply this node sends plain hellos, so that they can join it, and treats every
// connection that closes silently as a dial from a cluster member.

// ErrSelf matches the error of Join for an address that leads to the calling process.
var ErrSelf = errors.New("the peer address points to this node")

func (m *Mesh) selfError() error {
	return status.New(status.InvalidArgument, "node %s connected to itself: %w", m.cfg.Self.Name, ErrSelf)
}

// foreignLogInterval is how often contact with another cluster is logged.
const foreignLogInterval = time.Minute

// discovery is the state with which a Mesh detects other clusters.
type discovery struct {
	// plainDialers is set once a node without TLS support has dialed this node while this node was in no
	// cluster.
	plainDialers atomic.Bool

	mu            sync.Mutex
	foreignLogged time.Time
}

// demandsTLS reports whether dialers must use TLS.
func (m *Mesh) demandsTLS() bool {
	return m.cfg.Secure || m.cfg.Vacant() && !m.discovery.plainDialers.Load()
}

// isForeign reports whether a node belongs to a different cluster than this one.
func (m *Mesh) isForeign(theirs *hello) bool {
	ours := m.cfg.Cluster()
	return !ours.IsZero() && !theirs.cluster.IsZero() && theirs.cluster != ours
}

// reportForeign counts and logs contact with a node of another cluster. Clients of the two clusters see different data,
// so this is an error that is repeated until an operator has fixed it.
func (m *Mesh) reportForeign(nc net.Conn, theirs *hello) {
	m.metrics.foreign.Inc()
	d := &m.discovery
	d.mu.Lock()
	due := d.foreignLogged.IsZero() || time.Since(d.foreignLogged) >= foreignLogInterval
	if due {
		d.foreignLogged = time.Now()
	}
	d.mu.Unlock()
	if due {
		m.cfg.Log.Error("TWO CLUSTERS use the same peer address: stop the node that is in the wrong one, and start it with an empty data directory and join; "+
			"copy the records that were written to it first, or they are lost",
			"cluster", m.cfg.Cluster().String(), "other_cluster", theirs.cluster.String(), "other_node", theirs.Name, "address", nc.RemoteAddr().String())
	}
}
