// Package pipenet is an in-memory network for tests. Unlike sockets, its connections work with the simulated clock
// of testing/synctest.
package pipenet

import (
	"context"
	"net"
	"sync"
	"syscall"
)

// Network is a set of listeners, keyed by address. It is safe for concurrent use.
type Network struct {
	mu        sync.Mutex
	listeners map[string]*listener
}

// New returns a network without listeners.
func New() *Network { return &Network{listeners: map[string]*listener{}} }

// Listen returns a listener for addr, which replaces any earlier one.
func (n *Network) Listen(addr string) net.Listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[addr] = &listener{addr: addr, conns: make(chan net.Conn), closed: make(chan struct{})}
	return n.listeners[addr]
}

// Alias makes the current listener for addr accept the connections for another address too.
func (n *Network) Alias(other, addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[other] = n.listeners[addr]
}

// Dial connects to the listener for addr. It has the signature of [net.Dialer.DialContext].
func (n *Network) Dial(ctx context.Context, _, addr string) (net.Conn, error) {
	n.mu.Lock()
	l := n.listeners[addr]
	n.mu.Unlock()
	if l == nil {
		return nil, syscall.ECONNREFUSED
	}
	near, far := net.Pipe()
	select {
	case l.conns <- localConn{far}:
		return near, nil
	case <-l.closed:
		return nil, syscall.ECONNREFUSED
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type listener struct {
	addr   string
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *listener) Addr() net.Addr { return &net.UnixAddr{Name: l.addr} }

// localConn is an accepted connection. Its client appears to be on the same host, as some servers require.
type localConn struct{ net.Conn }

func (localConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }
