package eventloop

import (
	"net"
	"sync"

	"github.com/quirelog/quire/status"
)

// excessPerListener is the number of connections that each listener accepts beyond a ConnLimit, so that its server
// can send them an error or answer a health check.
const excessPerListener = 8

// ConnLimit is a limit on the open connections of several listeners together. It is safe for concurrent use.
type ConnLimit struct {
	slots chan struct{}
	err   error
}

// NewConnLimit returns a limit of n connections.
func NewConnLimit(n int) *ConnLimit {
	return &ConnLimit{
		slots: make(chan struct{}, n),
		err: status.New(status.LimitReached,
			"the broker has reached its limit of %d connections on all ports, which depends on its memory and ulimit -n", n),
	}
}

// Open returns the number of open connections within the limit.
func (c *ConnLimit) Open() int { return len(c.slots) }

// Max returns the limit.
func (c *ConnLimit) Max() int { return cap(c.slots) }

// Listen returns a listener whose connections count against the limit. Beyond the limit it accepts a few more,
// which the server must reject (see Excess). After that, new connections wait until one is closed.
func (c *ConnLimit) Listen(ln net.Listener) net.Listener {
	closed := make(chan struct{})
	return &limitedListener{
		Listener: ln, limit: c, excess: make(chan struct{}, excessPerListener),
		closed: closed, markClosed: sync.OnceFunc(func() { close(closed) }),
	}
}

type limitedListener struct {
	net.Listener
	limit      *ConnLimit
	excess     chan struct{}
	closed     chan struct{}
	markClosed func()
}

// connSlot records which connection limit a connection counts against, so that the count can be decremented
// when it closes. The zero value counts against no limit.
type connSlot struct {
	release func()
	// excess is the error for a connection that was accepted beyond the limit.
	excess error
}

func (l *limitedListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	slot, ok := l.acquire()
	if !ok {
		_ = nc.Close()
		return nil, net.ErrClosed
	}
	if s := SocketOf(nc); s != nil {
		s.slot = slot
		return s, nil
	}
	return &slotConn{nc, slot}, nil
}

// acquire waits until the listener may accept another connection and reserves capacity for it. It prefers
// capacity within the connection limit to the small allowance beyond it. It returns false if the listener is
// closed first.
func (l *limitedListener) acquire() (connSlot, bool) {
	select {
	case l.limit.slots <- struct{}{}:
	default:
		select {
		case l.limit.slots <- struct{}{}:
		case l.excess <- struct{}{}:
			return connSlot{sync.OnceFunc(func() { <-l.excess }), l.limit.err}, true
		case <-l.closed:
			return connSlot{}, false
		}
	}
	return connSlot{release: sync.OnceFunc(func() { <-l.limit.slots })}, true
}

func (l *limitedListener) Close() error {
	l.markClosed()
	return l.Listener.Close()
}

// slotConn wraps a connection that is not a Socket, so that closing it frees its capacity in the connection
// limit.
type slotConn struct {
	net.Conn
	slot connSlot
}

func (c *slotConn) Close() error {
	defer c.slot.release()
	return c.Conn.Close()
}

func (c *slotConn) CloseWrite() error { return CloseWrite(c.Conn) }

// Excess returns an error with the code status.LimitReached if nc was accepted beyond a ConnLimit. It looks
// through TLS, and through wrappers that have an Unwrap method.
func Excess(nc net.Conn) error {
	if p := StallConnOf(nc); p != nil {
		nc = p.Conn
	}
	switch c := nc.(type) {
	case *Socket:
		return c.slot.excess
	case *slotConn:
		return c.slot.excess
	case interface{ Unwrap() net.Conn }:
		return Excess(c.Unwrap())
	}
	return nil
}
