package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"sync"
	"time"
)

// Limits of a listener.
const (
	// HandshakeTimeout is how long a connection may take until TLS stands.
	HandshakeTimeout = 10 * time.Second
	// MaxHandshakes is how many connections there may be without a login. One more costs the oldest its place.
	MaxHandshakes = 1024
)

// FirstByte is the first one that a client of TLS sends.
const FirstByte = 0x16

// Listen has clients of ln speak TLS. Accept gives a *tls.Conn whose handshake is done. A client that speaks
// something else is given as a *Plain, to be told so. slow may be nil.
//
// The server takes so many connections, and calls Welcome for each that logs in. The others get at most half of them.
func Listen(ln net.Listener, cfg *tls.Config, slow *Throttle, connections int) net.Listener {
	l := &listener{Listener: ln, cfg: cfg, slow: slow, most: min(MaxHandshakes, max(connections/2, 1)), ready: make(chan accepted)}
	l.open, l.shut = context.WithCancel(context.Background())
	l.tasks.Go(l.accept)
	return l
}

// Plain is a connection on which the client does not speak TLS.
type Plain struct{ peeked }

type listener struct {
	net.Listener
	cfg   *tls.Config
	slow  *Throttle
	ready chan accepted
	open  context.Context
	shut  context.CancelFunc
	tasks sync.WaitGroup

	mu sync.Mutex
	// begun are the connections that have not logged in yet, the oldest first, up to most.
	begun []net.Conn
	most  int
}

type accepted struct {
	net.Conn
	err error
}

// Accept gives the next connection that is ready, or an error of the listener below.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case a := <-l.ready:
		return a.Conn, a.err
	case <-l.open.Done():
		return nil, net.ErrClosed
	}
}

// Close ends the handshakes as well. It waits for them.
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
			l.give(accepted{err: err})
			if errors.Is(err, net.ErrClosed) || l.open.Err() != nil {
				return
			}
			continue
		}
		nc = Fast(nc)
		l.mu.Lock()
		if len(l.begun) >= l.most {
			_ = l.begun[0].Close()
			l.begun = slices.Delete(l.begun, 0, 1)
		}
		l.begun = append(l.begun, nc)
		l.mu.Unlock()
		l.tasks.Go(func() { l.begin(nc) })
	}
}

// give hands a connection to whoever accepts.
func (l *listener) give(a accepted) {
	select {
	case l.ready <- a:
	case <-l.open.Done():
		if a.Conn != nil {
			_ = a.Close()
		}
	}
}

func (l *listener) begin(nc net.Conn) {
	stop := context.AfterFunc(l.open, func() { _ = nc.Close() })
	ready, err := l.handshake(nc)
	stop()
	if err == nil {
		l.give(accepted{Conn: ready})
	} else {
		_ = nc.Close()
		l.forget(nc)
	}
}

// Welcome says that the client of an accepted connection has logged in: it no longer loses its place to others.
func Welcome(nc net.Conn) {
	if p := PatientOf(nc); p != nil {
		if below, ok := p.Conn.(*peeked); ok {
			below.forget()
		}
	}
}

func (l *listener) forget(nc net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.begun = slices.DeleteFunc(l.begun, func(c net.Conn) bool { return c == nc })
}

var errSlow = errors.New("too many logins from this host were refused")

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
	below := peeked{nc, first, sync.OnceFunc(func() { l.forget(nc) })}
	if first[0] != FirstByte {
		return &Plain{below}, nc.SetDeadline(time.Time{})
	}
	c := tls.Server(&Patient{Conn: &below}, l.cfg)
	if err := c.HandshakeContext(l.open); err != nil {
		return nil, err
	}
	return c, nc.SetDeadline(time.Time{})
}

// Server has a connection speak TLS of which the first bytes were read already.
func Server(nc net.Conn, first []byte, cfg *tls.Config) *tls.Conn {
	return tls.Server(&Patient{Conn: &peeked{nc, first, func() {}}}, cfg)
}

// Client has a connection speak TLS.
func Client(nc net.Conn, cfg *tls.Config) *tls.Conn { return tls.Client(&Patient{Conn: nc}, cfg) }

// peeked is a connection whose first bytes were read already.
type peeked struct {
	net.Conn
	first []byte
	// forget takes it off the listener's list of those without a login.
	forget func()
}

func (p *peeked) Close() error {
	p.forget()
	return p.Conn.Close()
}

func (p *peeked) Read(b []byte) (int, error) {
	if len(p.first) > 0 {
		n := copy(b, p.first)
		p.first = p.first[n:]
		return n, nil
	}
	return p.Conn.Read(b)
}

// CloseWrite ends one direction, if the connection can.
func (p *peeked) CloseWrite() error { return closeWrite(p.Conn) }
