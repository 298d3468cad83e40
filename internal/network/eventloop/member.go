package eventloop

import (
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"syscall"
)

// Member is a connection's handle on its event loop. Except for Wake, its methods may be called only by the
// function that serves the connection. They keep working after the connection has left the loop, and all but
// Drain and OnResume accept a nil Member.
type Member struct {
	socket *Socket
	loop   *loop
	slot   int
	fd     uintptr
	resume func() (struct{}, bool)
	yield  func(struct{}) bool
	// released is closed when the event loop will no longer run this connection. left is set once the
	// connection's own goroutine has taken over.
	released chan struct{}
	left     bool
	// readable is set if the socket may have unread data.
	readable bool
	// commits is set while the connection waits for the loop's next group commit. work is the function that
	// submits its writes to that commit, and is cleared once it has run. expects is set if the connection
	// expects more requests soon.
	commits, expects bool
	work             func()
	// draining is set while socket reads must return at once instead of waiting for data.
	draining bool
	onResume func()

	// These flags are guarded by loop.mu. parked is set while the event loop is not running this connection,
	// due while the connection is queued to be resumed, active if it has been scheduled since the last check
	// for idle connections, and removed once it has been taken out of the loop.
	parked, due, active, removed bool
}

// InLoop reports whether the caller is running in an event loop.
func (m *Member) InLoop() bool { return m != nil && !m.left }

// Leave moves the connection out of the loop. It returns on the connection's own goroutine, where blocking is
// allowed.
func (m *Member) Leave() {
	if m.InLoop() {
		m.remove()
		m.park()
	}
}

// LeaveSoon is like Leave, but returns at once, still in the loop. The connection's own goroutine takes over when the
// connection next waits.
func (m *Member) LeaveSoon() {
	if m.InLoop() {
		m.remove()
	}
}

// Commit runs the work callback, which submits the connection's writes, as part of the event loop's next group
// commit, and returns after that commit. The callback must not block. If the connection is not in a loop,
// Commit just calls it.
func (m *Member) Commit(work func()) { m.commit(work, false, false) }

// Offer is like Commit, but lets the connection keep reading while the event loop delays its group commit to
// wait for more requests. If more data arrives before the work callback has run, Offer returns false without
// calling it. Set the expects argument to make the loop wait for more requests from this connection.
func (m *Member) Offer(work func(), expects bool) bool { return m.commit(work, true, expects) }

func (m *Member) commit(work func(), readsOn, expects bool) bool {
	if m.InLoop() {
		l := m.loop
		m.work, m.commits, m.expects, l.committing = work, true, expects, append(l.committing, m)
		for m.InLoop() && m.commits {
			if readsOn && m.readable && m.work != nil {
				m.work, l.committing = nil, slices.DeleteFunc(l.committing, func(other *Member) bool { return other == m })
				return false
			}
			m.park()
		}
		if m.work == nil {
			return true
		}
	}
	work()
	return true
}

// Drain calls read with socket reads made non-blocking, so that it sees only data that has already arrived.
// Running out of data is not an error.
func (m *Member) Drain(read func() error) error {
	m.draining = true
	defer func() { m.draining = false }()
	if err := read(); !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	return nil
}

func (m *Member) doWork() {
	m.work()
	m.work = nil
}

// Await receives one value from a buffered channel without blocking the event loop. The sender must call Wake
// after each send.
func (m *Member) Await(tokens <-chan struct{}) {
	for len(tokens) == 0 && m.InLoop() {
		m.park()
	}
	<-tokens
}

// Wake makes the event loop resume this connection, so that a pending Await checks its channel again. Any
// goroutine may call it.
func (m *Member) Wake() {
	if m == nil {
		return
	}
	m.loop.mu.Lock()
	defer m.loop.mu.Unlock()
	m.loop.schedule(m)
}

// OnResume registers a function that runs whenever the connection continues after waiting in a read, Commit, Await or
// Leave. That includes every Wake, and the moment at which the connection's own goroutine takes over from the loop. f
// must not block or use the Member, except for InLoop and LeaveSoon.
func (m *Member) OnResume(f func()) { m.onResume = f }

// park yields to the loop. It may return spuriously, so callers must recheck their condition.
func (m *Member) park() {
	if m.yield(struct{}{}); m.onResume != nil {
		m.onResume()
	}
}

func (m *Member) remove() {
	m.loop.mu.Lock()
	defer m.loop.mu.Unlock()
	m.loop.remove(m)
}

// read reads from the socket, yielding to the loop until data is available. It returns 0, nil if the member has
// left the loop, and the caller then falls back to an ordinary read.
func (m *Member) read(b []byte) (int, error) {
	for m.InLoop() {
		if !m.readable {
			if m.draining {
				break
			}
			m.park()
			continue
		}
		n, err := m.socket.readDetached(b)
		if m.readable = n == len(b); m.readable { // more data may be waiting, but let the loop's other connections run first
			m.Wake()
			m.park()
		}
		switch {
		case n > 0:
			return n, nil
		case err == syscall.EAGAIN:
		case err == nil || err == syscall.EINTR:
			m.Leave()
		default:
			m.Leave()
			return 0, m.socket.readError(os.NewSyscallError("read", err))
		}
	}
	if m.draining {
		// Report the lack of data as a timeout, because a TLS connection stays usable after a read timeout.
		return 0, os.ErrDeadlineExceeded
	}
	return 0, nil
}

// ReaderOf returns the reader that a server should use for a connection that may join a loop. A TLS Read
// returns one record at a time, which would cost one commit per record. In a loop, this reader returns all
// records that have arrived.
func ReaderOf(nc net.Conn) io.Reader {
	if s := underlyingSocket(nc); s != nil && StallConnOf(nc) != nil {
		return drainer{nc, s}
	}
	return nc
}

type drainer struct {
	conn   net.Conn
	socket *Socket
}

func (d drainer) Read(b []byte) (int, error) {
	n, err := d.conn.Read(b)
	m := d.socket.reader
	if m == nil || err != nil {
		return n, err
	}
	for m.draining = true; err == nil && n < len(b); {
		var more int
		more, err = d.conn.Read(b[n:])
		n += more
	}
	m.draining = false
	return n, nil // TLS returns any permanent error again on the next read
}
