package node_test

import (
	"context"
	"net"
	"sync"
	"syscall"
)

// pipeNetwork is an in-memory network. Unlike sockets, its connections work with the simulated clock of synctest.
type pipeNetwork struct {
	mu        sync.Mutex
	listeners map[string]*pipeListener
}

func newPipeNetwork() *pipeNetwork { return &pipeNetwork{listeners: map[string]*pipeListener{}} }

// listen returns a listener for addr, which replaces any earlier one.
func (n *pipeNetwork) listen(addr string) *pipeListener {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[addr] = &pipeListener{addr: addr, conns: make(chan net.Conn), closed: make(chan struct{})}
	return n.listeners[addr]
}

// alias makes the current listener for addr accept the connections for another address too.
func (n *pipeNetwork) alias(other, addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[other] = n.listeners[addr]
}

func (n *pipeNetwork) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	n.mu.Lock()
	l := n.listeners[addr]
	n.mu.Unlock()
	if l == nil {
		return nil, syscall.ECONNREFUSED
	}
	near, far := net.Pipe()
	select {
	case l.conns <- far:
		return near, nil
	case <-l.closed:
		return nil, syscall.ECONNREFUSED
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type pipeListener struct {
	addr   string
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *pipeListener) Addr() net.Addr { return &net.UnixAddr{Name: l.addr} }
