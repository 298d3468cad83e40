package peer

import (
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/transport"
	"github.com/quirelog/quire/status"
)

// Serve accepts the connections of other nodes until Close, and then returns nil, or
// until ln fails for good. It closes ln.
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
	err := transport.Accept(m.over, ln, m.cfg.Log, m.admit)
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

// admit begins the handshake with a stranger. One too many costs the oldest its
// place: a node needs it for a moment only, whoever keeps it is none.
func (m *Mesh) admit(nc net.Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closing {
		_ = nc.Close()
		return
	}
	if len(m.strangers) >= m.cfg.MaxStrangers {
		_ = m.strangers[0].Close()
		m.strangers = slices.Delete(m.strangers, 0, 1)
	}
	m.strangers = append(m.strangers, nc)
	m.tasks.Go(func() { m.serve(nc) })
}

// serve runs a connection that another node dialed, from its handshake on.
func (m *Mesh) serve(nc net.Conn) {
	stop := context.AfterFunc(m.over, func() { _ = nc.Close() })
	defer stop()
	_ = nc.SetDeadline(time.Now().Add(m.cfg.HandshakeTimeout)) // a connection that is gone says so when it is read
	secured, theirs, accept, err := m.receive(nc)
	m.mu.Lock()
	m.strangers = slices.DeleteFunc(m.strangers, func(s net.Conn) bool { return s == nc })
	m.mu.Unlock()
	var c *conn
	if err == nil {
		c, err = m.enter(secured, theirs)
	}
	if err != nil {
		_ = nc.Close()
		m.refused(nc, err)
		return
	}
	if err := accept(); err != nil {
		c.cut(err)
	}
	c.run()
	m.cfg.Log.Debug("a node is gone", "name", theirs.Name, "error", c.why())
}

// enter makes the connection of a node that has proven itself. The one that it dialed
// before for this lane has ended then, so that nothing overtakes what came on that. It
// fails if a handler keeps that one for too long, or if the node dials once more.
func (m *Mesh) enter(nc net.Conn, theirs *hello) (*conn, error) {
	if theirs.Joining {
		return m.newConn(m.newNode(theirs.Store), nc, theirs.lane, theirs, false), nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	n, l := m.node(theirs.Store), theirs.lane
	n.turn[l]++
	turn := n.turn[l]
	for n.in[l] != nil {
		old := n.in[l]
		m.mu.Unlock()
		old.cut(errReplaced)
		ended := old.endsWithin(m.cfg.HandshakeTimeout)
		m.mu.Lock()
		if !ended || n.turn[l] != turn || m.nodes[n.store] != n {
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

// refused counts a stranger and tells of the first for each reason: who is set up
// wrongly comes again and again.
func (m *Mesh) refused(nc net.Conn, err error) {
	if errors.Is(err, ErrSelf) {
		return // a join list may include the node itself, and the dialing side reports any other case
	}
	m.metrics.refused.Inc()
	code := string(status.CodeOf(err))
	m.mu.Lock()
	log := m.cfg.Log.Warn
	if m.refusal == code || m.closing {
		log = m.cfg.Log.Debug
	}
	m.refusal = code
	m.mu.Unlock()
	log("a connection to the port for nodes was refused", "from", nc.RemoteAddr().String(), "error", err)
}
