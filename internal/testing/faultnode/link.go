package faultnode

import (
	"context"
	"net"
	"os"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/cli/delay"
)

// link is an outgoing peer connection with fault injection. Data in a blocked direction is held back rather
// than dropped, as TCP behaves when the network loses all packets.
type link struct {
	net.Conn
	f    *faults
	addr string
	// closed is canceled by Close to unblock pending reads and writes.
	closed context.Context
	close  context.CancelFunc

	mu       sync.Mutex
	deadline time.Time

	writing sync.Mutex
	// line is created by the first delayed write. It carries all later ones too, to keep their order.
	line *delay.Line
}

// dial is the broker's peer dialer. It blocks while either direction to the peer is blocked.
func (f *faults) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	for {
		p, changed := f.linkFaultFor(addr)
		if !p.mute && !p.deaf {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	c, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return newLink(c, f, addr), nil
}

func newLink(c net.Conn, f *faults, addr string) *link {
	l := &link{Conn: c, f: f, addr: addr}
	l.closed, l.close = context.WithCancel(context.Background())
	return l
}

// Read implements net.Conn.
func (l *link) Read(b []byte) (int, error) {
	n, err := l.Conn.Read(b)
	if blocked := l.await(func(p linkFault) bool { return p.deaf }); blocked != nil {
		return 0, blocked
	}
	return n, err
}

// Write implements net.Conn.
func (l *link) Write(b []byte) (int, error) {
	if err := l.await(func(p linkFault) bool { return p.mute }); err != nil {
		return 0, err
	}
	p, _ := l.f.linkFaultFor(l.addr)
	l.writing.Lock()
	defer l.writing.Unlock()
	if l.closed.Err() != nil {
		return 0, net.ErrClosed
	}
	if l.line == nil && p.delay == 0 {
		return l.Conn.Write(b)
	}
	if l.line == nil {
		var err error
		if l.line, err = delay.NewLine(l.Conn); err != nil {
			return 0, err
		}
	}
	if err := l.line.Send(b, p.delay); err != nil {
		return 0, err
	}
	return len(b), nil
}

// await blocks while the given predicate is true for the peer's current faults. It returns an error if the
// connection is closed or its deadline passes.
func (l *link) await(held func(linkFault) bool) error {
	for {
		p, changed := l.f.linkFaultFor(l.addr)
		if !held(p) {
			return nil
		}
		l.mu.Lock()
		late := l.deadline
		l.mu.Unlock()
		var over <-chan time.Time
		if !late.IsZero() {
			over = time.After(time.Until(late))
		}
		select {
		case <-changed:
		case <-over:
			return os.ErrDeadlineExceeded
		case <-l.closed.Done():
			return net.ErrClosed
		}
	}
}

// SetDeadline implements net.Conn. It does not affect calls that a fault is already blocking.
func (l *link) SetDeadline(t time.Time) error {
	l.mu.Lock()
	l.deadline = t
	l.mu.Unlock()
	return l.Conn.SetDeadline(t)
}

// Close implements net.Conn. Delayed writes that are still in flight are lost, as in a reset.
func (l *link) Close() error {
	l.close()
	err := l.Conn.Close()
	l.writing.Lock()
	line := l.line
	l.line = nil
	l.writing.Unlock()
	if line != nil {
		_ = line.Close()
	}
	return err
}
