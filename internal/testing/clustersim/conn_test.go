//go:build simruntime

package clustersim

import (
	"errors"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"syscall"
	"time"
)

// packet is the data of one write, and the time at which it arrives.
type packet struct {
	due  time.Time
	data []byte
}

// conn is one end of a connection.
type conn struct {
	dialer string // the host that opened the connection
	owner  *endpoint
	addr   string
	other  *conn

	inbox              []packet
	buffered           int
	eofAt              time.Time
	closed, broken     bool
	readBy, writeBy    time.Time
	readable, writable chan struct{}
}

func newConn(e *endpoint, addr string) *conn {
	return &conn{owner: e, addr: addr, readable: make(chan struct{}, 1), writable: make(chan struct{}, 1)}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (c *conn) wake() { signal(c.readable); signal(c.writable) }

// wait blocks until the signal or the earlier of two times. A zero time is ignored.
func (c *conn) wait(on chan struct{}, a, b time.Time) {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		a = b
	}
	if a.IsZero() {
		<-on
		return
	}
	t := time.NewTimer(time.Until(a))
	defer t.Stop()
	select {
	case <-on:
	case <-t.C:
	}
}

func (c *conn) failure(deadline time.Time) error {
	switch {
	case c.closed:
		return net.ErrClosed
	case c.broken:
		return syscall.ECONNRESET
	case !deadline.IsZero() && !time.Now().Before(deadline):
		return os.ErrDeadlineExceeded
	}
	return nil
}

func (c *conn) Read(p []byte) (int, error) {
	for n := c.owner.net; len(p) > 0; {
		if err := c.failure(c.readBy); err != nil {
			return 0, err
		}
		next := c.eofAt
		if len(c.inbox) > 0 {
			next = c.inbox[0].due
		}
		switch {
		case n.blocked(c.other.owner.host, c.owner.host) || n.blocksDialer(c.dialer):
			c.wait(c.readable, time.Time{}, c.readBy)
		case next.IsZero() || next.After(time.Now()):
			c.wait(c.readable, next, c.readBy)
		case len(c.inbox) == 0:
			return 0, io.EOF
		default:
			return c.receive(p), nil
		}
	}
	return 0, nil
}

// receive moves the bytes that have arrived into p.
func (c *conn) receive(p []byte) (n int) {
	for now := time.Now(); len(c.inbox) > 0 && !c.inbox[0].due.After(now) && n < len(p); {
		copied := copy(p[n:], c.inbox[0].data)
		n += copied
		if c.inbox[0].data = c.inbox[0].data[copied:]; len(c.inbox[0].data) == 0 {
			c.inbox = slices.Delete(c.inbox, 0, 1)
		}
	}
	c.buffered -= n
	signal(c.other.writable)
	return n
}

func (c *conn) Write(p []byte) (int, error) {
	n, to := c.owner.net, c.other
	for {
		if err := c.failure(c.writeBy); err != nil {
			return 0, err
		}
		if to.buffered < socketBuffer || to.closed {
			break
		}
		c.wait(c.writable, c.writeBy, time.Time{})
	}
	due := time.Now().Add(n.latency/2 + rand.N(n.latency+n.slow[c.owner.host]+n.slow[to.owner.host]))
	if n.exact {
		due = time.Now().Add(n.latency)
	}
	n.digest = (n.digest^uint64(due.UnixNano()))*1099511628211 + uint64(crc32.ChecksumIEEE(p))
	n.writes++
	if to.closed && due.Before(c.eofAt) {
		c.eofAt = due // the other machine responds with a reset as soon as it is reachable
		signal(c.readable)
	}
	if !to.closed && len(p) > 0 {
		to.inbox, to.buffered = append(to.inbox, packet{due, slices.Clone(p)}), to.buffered+len(p)
		signal(to.readable)
	}
	return len(p), nil
}

func (c *conn) close(silent bool) {
	if c.closed {
		return
	}
	n := c.owner.net
	c.closed, c.inbox, c.other.eofAt = true, nil, time.Now().Add(n.latency)
	if silent {
		c.other.inbox, c.other.eofAt = nil, time.Now().Add(keepAlive)
	}
	n.conns = slices.DeleteFunc(n.conns, func(x *conn) bool { return x == c })
	c.wake()
	c.other.wake()
}

func (c *conn) Close() error {
	c.close(false)
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return address(c.addr) }
func (c *conn) RemoteAddr() net.Addr { return address(c.other.addr) }

func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.readBy = t
	signal(c.readable)
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.writeBy = t
	signal(c.writable)
	return nil
}
