package peer

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// Links reports whether the connections that this node has dialed to another one work, and whether those in the
// opposite direction do. A direction works if all its lanes are open and no ping is overdue on them.
func (m *Mesh) Links(s ident.StoreID) (outbound, inbound bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	n := m.nodes[s]
	if n == nil {
		return false, false
	}
	// The quietest connections get a ping every four intervals.
	oldest := m.clock.now() - 6*m.cfg.PingEvery
	works := func(c *conn) bool { return c != nil && time.Duration(c.heard.Load()) > oldest }
	return works(n.out[Small].Load()) && works(n.out[Bulk].Load()), works(n.in[Small]) && works(n.in[Bulk])
}

// Reconnect closes the connections that this node has dialed to another one, and dials again. The pending calls to
// that node fail with the given cause.
func (m *Mesh) Reconnect(to ident.StoreID, cause error) {
	if c := m.conn(to, Small); c != nil {
		c.abort(cause) // the session closes the other lane
	}
}
