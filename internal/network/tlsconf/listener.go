package tlsconf

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/network/eventloop"
)

// Limits of a listener.
const (
	// HandshakeTimeout is the time limit for a TLS handshake.
	HandshakeTimeout = 10 * time.Second
	// MaxHandshakes is the maximum number of unauthenticated connections. At the limit, a new connection evicts
	// the oldest.
	MaxHandshakes = 1024
)

// FirstByte is the first byte that a TLS client sends: the record type of a handshake.
const FirstByte = 0x16

// Listen wraps ln in a TLS listener. Its Accept returns a *tls.Conn that has completed the handshake, or a
// *Plain if the client does not use TLS, so that the server can send it an error. The Throttle may be nil.
//
// The last argument is the server's connection limit, and unauthenticated connections may use at most half of
// it. The server must call MarkAuthenticated for each connection that logs in.
func Listen(ln net.Listener, cfg *tls.Config, slow *Throttle, connections int) net.Listener {
	l := &listener{Listener: ln, cfg: cfg, slow: slow, maxUnauthenticated: min(MaxHandshakes, max(connections/2, 1)), ready: make(chan acceptResult)}
	l.open, l.shut = context.WithCancel(context.Background())
	l.tasks.Go(l.accept)
	return l
}

// Plain is an accepted connection whose client does not use TLS.
type Plain struct{ *peekedConn }

type listener struct {
	net.Listener
	cfg   *tls.Config
	slow  *Throttle
	ready chan acceptResult
	open  context.Context
	shut  context.CancelFunc
	tasks sync.WaitGroup

	mu sync.Mutex
	// unauthenticated lists the connections that have not logged in, oldest first. It holds at most
	// maxUnauthenticated entries.
	unauthenticated    []net.Conn
	maxUnauthenticated int
}

type acceptResult struct {
	net.Conn
	err error
}

// Accept returns the next connection that has finished its handshake, or an error from the underlying listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case a := <-l.ready:
		return a.Conn, a.err
	case <-l.open.Done():
		return nil, net.ErrClosed
	}
}

// Close closes the listener, aborts the handshakes in progress and waits for their goroutines.
func (l *listener) Close() error {
	l.shut()
	err := l.Listener.Close()
	l.tasks.Wait()
	return err
}

func (l *listener) accept() {
	for {
		nc, err := l.Listener.Accept()
		if err != nil {
			l.deliver(acceptResult{err: err})
			if errors.Is(err, net.ErrClosed) || l.open.Err() != nil {
				return
			}
			continue
		}
		nc = eventloop.WrapTCP(nc)
		l.mu.Lock()
		if len(l.unauthenticated) >= l.maxUnauthenticated {
			_ = l.unauthenticated[0].Close()
			l.unauthenticated = slices.Delete(l.unauthenticated, 0, 1)
		}
		l.unauthenticated = append(l.unauthenticated, nc)
		l.mu.Unlock()
		l.tasks.Go(func() { l.serveHandshake(nc) })
	}
}

// deliver passes a result to Accept. If the listener is closed first, it closes the connection.
func (l *listener) deliver(a acceptResult) {
	select {
	case l.ready <- a:
	case <-l.open.Done():
		if a.Conn != nil {
			_ = a.Close()
		}
	}
}

func (l *listener) serveHandshake(nc net.Conn) {
	stop := context.AfterFunc(l.open, func() { _ = nc.Close() })
	ready, err := l.handshake(nc)
	stop()
	if err == nil {
		l.deliver(acceptResult{Conn: ready})
	} else {
		_ = nc.Close()
		l.forget(nc)
	}
}

// MarkAuthenticated records that the client of an accepted connection has logged in, so that new connections no
// longer evict it.
func MarkAuthenticated(nc net.Conn) {
	if p := eventloop.StallConnOf(nc); p != nil {
		if below, ok := p.Conn.(*peekedConn); ok {
			below.forget()
		}
	}
}

func (l *listener) forget(nc net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unauthenticated = slices.DeleteFunc(l.unauthenticated, func(c net.Conn) bool { return c == nc })
}

var errSlow = errors.New("too many failed logins from this host")

func (l *listener) handshake(nc net.Conn) (net.Conn, error) {
	if d := l.slow.Delay(nc.RemoteAddr().String(), time.Now()); d > HandshakeTimeout {
		return nil, errSlow
	} else if d > 0 {
		select {
		case <-time.After(d):
		case <-l.open.Done():
		}
	}
	if err := nc.SetDeadline(time.Now().Add(HandshakeTimeout)); err != nil {
		return nil, err
	}
	first := make([]byte, 1)
	if _, err := nc.Read(first); err != nil {
		return nil, err
	}
	below := &peekedConn{Conn: nc, first: first, forget: sync.OnceFunc(func() { l.forget(nc) })}
	if first[0] != FirstByte {
		return &Plain{below}, nc.SetDeadline(time.Time{})
	}
	c := tls.Server(&eventloop.StallConn{Conn: below}, l.cfg)
	if err := c.HandshakeContext(l.open); err != nil {
		_ = below.Close()
		return nil, err
	}
	return c, nc.SetDeadline(time.Time{})
}

// Server returns the server side of a TLS connection over nc. first holds the bytes already read from nc.
func Server(nc net.Conn, first []byte, cfg *tls.Config) *tls.Conn {
	return tls.Server(&eventloop.StallConn{Conn: &peekedConn{Conn: nc, first: first, forget: func() {}}}, cfg)
}

// Client returns the client side of a TLS connection over nc.
func Client(nc net.Conn, cfg *tls.Config) *tls.Conn {
	return tls.Client(&eventloop.StallConn{Conn: nc}, cfg)
}

// peekedConn is a connection that replays bytes already read from it.
type peekedConn struct {
	net.Conn
	first []byte
	// forget removes the connection from the listener's unauthenticated list.
	forget func()
	// tracker is set once Certificates tracks the connection.
	tracker atomic.Pointer[Certificates]
}

func (p *peekedConn) Close() error {
	p.forget()
	if c := p.tracker.Load(); c != nil {
		c.untrack(p)
	}
	return p.Conn.Close()
}

func (p *peekedConn) Read(b []byte) (int, error) {
	if len(p.first) > 0 {
		n := copy(b, p.first)
		p.first = p.first[n:]
		return n, nil
	}
	return p.Conn.Read(b)
}

// CloseWrite shuts down the write side, if the connection supports it.
func (p *peekedConn) CloseWrite() error { return eventloop.CloseWrite(p.Conn) }

// Unwrap returns the underlying connection, so that an event loop can find its socket.
func (p *peekedConn) Unwrap() net.Conn { return p.Conn }
