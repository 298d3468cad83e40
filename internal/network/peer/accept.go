package peer

import (
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/status"
)

// Serve accepts connections from other nodes until the Mesh is closed, in which case it returns nil, or until
// ln fails permanently. It closes ln.
func (m *Mesh) Serve(ln net.Listener) error {
	m.mu.Lock()
	closing := m.closing
	if !closing {
		m.listeners[ln] = struct{}{}
	}
	m.mu.Unlock()
	defer func() {
		_ = ln.Close()
		m.mu.Lock()
		delete(m.listeners, ln)
		m.mu.Unlock()
	}()
	if closing {
		return nil
	}
	err := eventloop.Accept(m.over, ln, m.cfg.Log, m.admit)
	if errors.Is(err, net.ErrClosed) && m.isClosing() {
		return nil
	}
	return err
}

func (m *Mesh) isClosing() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.closing
}

// admit starts the handshake on a new connection. At the limit of unauthenticated connections it closes the
// oldest, which is least likely to be a real node because those authenticate quickly.
func (m *Mesh) admit(nc net.Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closing {
		_ = nc.Close()
		return
	}
	if len(m.unauthenticated) >= m.cfg.MaxUnauthenticated {
		_ = m.unauthenticated[0].Close()
		m.unauthenticated = slices.Delete(m.unauthenticated, 0, 1)
	}
	m.unauthenticated = append(m.unauthenticated, nc)
	m.tasks.Go(func() { m.serve(nc) })
}

// serve performs the handshake on an inbound connection and then runs it.
func (m *Mesh) serve(nc net.Conn) {
	stop := context.AfterFunc(m.over, func() { _ = nc.Close() })
	defer stop()
	_ = nc.SetDeadline(time.Now().Add(m.cfg.HandshakeTimeout)) // a closed connection fails on the next read
	secured, theirs, accept, err := m.acceptorHandshake(nc)
	m.mu.Lock()
	m.unauthenticated = slices.DeleteFunc(m.unauthenticated, func(s net.Conn) bool { return s == nc })
	m.mu.Unlock()
	var c *conn
	if err == nil {
		c, err = m.registerInbound(secured, theirs)
	}
	if err != nil {
		_ = nc.Close()
		m.reportRejected(nc, err)
		return
	}
	if err := accept(); err != nil {
		c.abort(err)
	}
	c.run()
	m.cfg.Log.Debug("peer disconnected", "name", theirs.Name, "error", c.closeCause())
}

// registerInbound registers the connection of an authenticated node. It first closes the node's previous
// connection on the same lane and waits for its reader to exit, so that messages cannot be reordered. It fails
// if a handler blocks that reader for too long, or if the node dials again in the meantime.
func (m *Mesh) registerInbound(nc net.Conn, theirs *hello) (*conn, error) {
	if theirs.Joining {
		return m.newConn(m.newNode(theirs.Store), nc, theirs.lane, theirs, false), nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	n, l := m.node(theirs.Store), theirs.lane
	n.generation[l]++
	turn := n.generation[l]
	for n.in[l] != nil {
		old := n.in[l]
		m.mu.Unlock()
		old.abort(errReplaced)
		ended := old.endsWithin(m.cfg.HandshakeTimeout)
		m.mu.Lock()
		if !ended || n.generation[l] != turn || m.nodes[n.store] != n {
			return nil, errReplaced
		}
	}
	n.in[l] = m.newConn(n, nc, l, theirs, false)
	return n.in[l], nil
}

func (c *conn) endsWithin(d time.Duration) bool {
	select {
	case <-c.ended:
		return true
	case <-time.After(d):
		return false
	}
}

// reportRejected counts and logs a failed inbound handshake. Consecutive failures with the same code are logged
// at debug level, because a misconfigured node keeps retrying.
func (m *Mesh) reportRejected(nc net.Conn, err error) {
	if errors.Is(err, ErrSelf) {
		// This node dialed itself. That is normal if it is in its own join list, and otherwise the dialing side
		// logs it.
		return
	}
	m.metrics.refused.Inc()
	code := string(status.CodeOf(err))
	m.mu.Lock()
	log := m.cfg.Log.Warn
	if m.lastRejection == code || m.closing {
		log = m.cfg.Log.Debug
	}
	m.lastRejection = code
	m.mu.Unlock()
	log("rejected peer connection", "from", nc.RemoteAddr().String(), "error", err)
}
