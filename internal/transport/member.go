package transport

import (
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"syscall"
)

// Member is a connection in a loop. Only the function that serves it calls its methods, but for Wake. They also work when
// it has left, or is nil.
type Member struct {
	socket *Socket
	loop   *loop
	slot   int
	fd     uintptr
	resume func() (struct{}, bool)
	yield  func(struct{}) bool
	// released is closed when the loop has done with it; left says that its own goroutine runs it.
	released chan struct{}
	left     bool
	// readable: the socket may have something.
	readable bool
	// commits: it waits for the commit. work is what has yet to be done for that, and expects that there will be more.
	commits, expects bool
	work             func()
	// draining: a read does not wait.
	draining bool

	// The loop's lock guards these. parked: the loop does not run it just now. active: it did so lately.
	parked, due, active, removed bool
}

// InLoop says whether a loop runs the caller.
func (m *Member) InLoop() bool { return m != nil && !m.left }

// Leave has the caller go on in the connection's own goroutine, where it may wait.
func (m *Member) Leave() {
	if m.InLoop() {
		m.remove()
		m.park()
	}
}

// Commit has work called together with that of the other members, and returns after their commit. work waits for nothing.
func (m *Member) Commit(work func()) { m.commit(work, false, false) }

// Offer is Commit for a member that reads on while the loop lingers. If its socket has more before the commit it says false, and
// work is not called. The loop lingers also for a member that expects more.
func (m *Member) Offer(work func(), expects bool) bool { return m.commit(work, true, expects) }

func (m *Member) commit(work func(), readsOn, expects bool) bool {
	if m.InLoop() && !m.loop.reads() {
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

// Drain calls read, which gets what has come and does not wait for more.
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

// Await takes a token from a buffered channel. Whoever puts one in calls Wake afterwards.
func (m *Member) Await(tokens <-chan struct{}) {
	for len(tokens) == 0 && m.InLoop() {
		m.park()
	}
	<-tokens
}

// Wake has Await look again.
func (m *Member) Wake() {
	if m == nil {
		return
	}
	m.loop.mu.Lock()
	defer m.loop.mu.Unlock()
	m.loop.schedule(m)
}

// park lets the loop go on. It may return without a reason.
func (m *Member) park() { m.yield(struct{}{}) }

func (m *Member) remove() {
	m.loop.mu.Lock()
	defer m.loop.mu.Unlock()
	m.loop.remove(m)
}

// read waits for some bytes. With none the member has left; without an error an ordinary read goes on.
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
		if m.readable = n == len(b); m.readable { // others first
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
		return 0, os.ErrDeadlineExceeded // after which TLS can go on
	}
	return 0, nil
}

// ReaderOf is how a server reads a connection that may join a loop. TLS gives one record at a time, and there each would have a
// commit of its own: this gives all that have come.
func ReaderOf(nc net.Conn) io.Reader {
	if s := socketBelow(nc); s != nil && PatientOf(nc) != nil {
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
	return n, nil // TLS gives a real error again
}
