package eventloop

import (
	"cmp"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// Socket is a TCP connection whose small reads and writes use raw system calls that bypass the Go scheduler.
// These calls never block, and notifying the scheduler would wake its sysmon thread, which costs more than the
// call itself.
type Socket struct {
	local, remote net.Addr
	in, out       ioCall
	// reader is the connection's handle on the event loop that reads this socket, or nil. Only the reading
	// goroutine accesses it.
	reader *Member
	// slot counts the socket against a connection limit until the socket is closed.
	slot connSlot

	mu sync.Mutex
	// conn and raw access the socket through Go's network poller. They are closed while the socket is in an
	// event loop (member is not nil), which uses a duplicate descriptor instead.
	conn                        stream
	raw                         syscall.RawConn
	member                      *Member
	readDeadline, writeDeadline time.Time
}

// stream is a descriptor registered with Go's network poller.
type stream interface {
	io.ReadWriteCloser
	syscall.Conn
	SetReadDeadline(time.Time) error
	SetWriteDeadline(time.Time) error
}

// ioCall holds the arguments and results of a read or write system call. It is reused to avoid allocations.
type ioCall struct {
	mu   sync.Mutex
	call func(fd uintptr) (done bool)
	b    []byte
	n    int
	err  error
}

// maxRawIOBytes is the largest read or write that uses a raw system call, because the garbage collector has to
// wait for such a call to return.
const maxRawIOBytes = 64 << 10

// WrapTCP wraps a TCP connection in a *Socket, on systems that support it. It returns any other connection
// unchanged.
func WrapTCP(nc net.Conn) net.Conn {
	tcp, ok := nc.(*net.TCPConn)
	if !ok || !hasSockets {
		return nc
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return nc
	}
	s := &Socket{local: tcp.LocalAddr(), remote: tcp.RemoteAddr(), conn: tcp, raw: raw}
	s.in.call = func(fd uintptr) bool {
		s.in.n, s.in.err = sysRead(fd, s.in.b)
		return s.in.err != syscall.EAGAIN
	}
	s.out.call = func(fd uintptr) bool {
		s.out.n, s.out.err = sysWrite(fd, s.out.b)
		return true
	}
	return s
}

// Read implements net.Conn and returns the same errors as net.TCPConn.
func (s *Socket) Read(b []byte) (int, error) {
	if s.reader != nil && len(b) > 0 {
		if n, err := s.reader.read(b[:min(len(b), maxRawIOBytes)]); n > 0 || err != nil {
			return n, err
		}
	}
	conn, raw := s.attach()
	if len(b) == 0 || len(b) > maxRawIOBytes {
		return conn.Read(b)
	}
	in := &s.in
	in.mu.Lock()
	defer in.mu.Unlock()
	in.b = b
	err := raw.Read(in.call)
	in.b = nil
	switch {
	case err != nil:
		return 0, s.readError(cmp.Or(errors.Unwrap(err), err))
	case in.err == syscall.EINTR:
		return conn.Read(b)
	case in.err != nil:
		return 0, s.readError(os.NewSyscallError("read", in.err))
	case in.n == 0:
		return 0, io.EOF
	}
	return in.n, nil
}

func (s *Socket) readError(err error) error {
	return &net.OpError{Op: "read", Net: "tcp", Source: s.LocalAddr(), Addr: s.RemoteAddr(), Err: err}
}

// Write implements net.Conn. A write that cannot complete immediately takes the socket out of its event loop.
func (s *Socket) Write(b []byte) (int, error) {
	s.out.mu.Lock()
	defer s.out.mu.Unlock()
	n := s.tryWriteLocked(b)
	if n == len(b) {
		return n, nil
	}
	conn, _ := s.attach()
	rest, err := conn.Write(b[n:])
	return n + rest, err
}

// writeBuffers writes bufs, using a vectored write if there are several.
func (s *Socket) writeBuffers(bufs *net.Buffers) (int64, error) {
	if len(*bufs) == 1 {
		return bufs.WriteTo(s)
	}
	s.out.mu.Lock()
	defer s.out.mu.Unlock()
	conn, _ := s.attach()
	return bufs.WriteTo(conn)
}

// TryWrite implements TryWriter. On a nil Socket it returns 0.
func (s *Socket) TryWrite(b []byte) int {
	if s == nil {
		return 0
	}
	s.out.mu.Lock()
	defer s.out.mu.Unlock()
	return s.tryWriteLocked(b)
}

func (s *Socket) tryWriteLocked(b []byte) int {
	if len(b) == 0 || len(b) > maxRawIOBytes {
		return 0
	}
	s.mu.Lock()
	if s.member != nil {
		defer s.mu.Unlock()
		n, _ := sysWrite(s.member.fd, b)
		return max(n, 0)
	}
	raw, out := s.raw, &s.out
	s.mu.Unlock()
	out.b = b
	err := raw.Write(out.call)
	if out.b = nil; err != nil || out.err != nil {
		return 0
	}
	return out.n
}

// Close takes the socket out of its event loop, if any, and closes it.
func (s *Socket) Close() error {
	if s.slot.release != nil {
		defer s.slot.release()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.attachLocked()
	return s.conn.Close()
}

// CloseWrite shuts down the write side of the connection.
func (s *Socket) CloseWrite() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.attachLocked()
	return CloseWrite(s.conn)
}

// LocalAddr implements net.Conn.
func (s *Socket) LocalAddr() net.Addr { return s.local }

// RemoteAddr implements net.Conn.
func (s *Socket) RemoteAddr() net.Addr { return s.remote }

// SetDeadline sets both the read and the write deadline.
func (s *Socket) SetDeadline(t time.Time) error {
	return cmp.Or(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}

// SetReadDeadline implements net.Conn. It takes the socket out of its event loop, because loops do not track
// deadlines.
func (s *Socket) SetReadDeadline(t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.attachLocked()
	s.readDeadline = t
	return s.conn.SetReadDeadline(t)
}

// SetWriteDeadline implements net.Conn. In an event loop, the deadline applies only to a write that has to
// block.
func (s *Socket) SetWriteDeadline(t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writeDeadline = t; s.member != nil {
		return nil
	}
	return s.conn.SetWriteDeadline(t)
}

// SocketOf returns nc as a *Socket, or nil if it is not a plain TCP connection.
func SocketOf(nc net.Conn) *Socket {
	s, _ := WrapTCP(nc).(*Socket)
	return s
}
