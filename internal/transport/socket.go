package transport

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

// Socket is a TCP connection whose small reads and writes bypass the Go scheduler. They never block, and to tell the
// scheduler of a system call wakes its monitor thread, which costs more than the call.
type Socket struct {
	local, remote net.Addr
	in, out       attempt
	// reader is the member of a loop that reads. Only who reads touches it.
	reader *Member

	mu sync.Mutex
	// conn and raw are closed while member has the socket, see detach.
	conn            stream
	raw             syscall.RawConn
	member          *Member
	readBy, writeBy time.Time
}

// stream is a descriptor that Go's poller watches.
type stream interface {
	io.ReadWriteCloser
	syscall.Conn
	SetReadDeadline(time.Time) error
	SetWriteDeadline(time.Time) error
}

// attempt is a system call, kept so that none allocates.
type attempt struct {
	mu   sync.Mutex
	call func(fd uintptr) (done bool)
	b    []byte
	n    int
	err  error
}

// smallIO is the most that is read or written that way: the garbage collector has to wait for such a call.
const smallIO = 64 << 10

// Fast gives a TCP connection as a *Socket, and any other as it is.
func Fast(nc net.Conn) net.Conn {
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

// Read is that of the connection, with the same errors.
func (s *Socket) Read(b []byte) (int, error) {
	if s.reader != nil && len(b) > 0 {
		if n, err := s.reader.read(b[:min(len(b), smallIO)]); n > 0 || err != nil {
			return n, err
		}
	}
	conn, raw := s.attach()
	if len(b) == 0 || len(b) > smallIO {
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

// Write is that of the connection.
func (s *Socket) Write(b []byte) (int, error) {
	s.out.mu.Lock()
	defer s.out.mu.Unlock()
	n := s.try(b)
	if n == len(b) {
		return n, nil
	}
	conn, _ := s.attach()
	rest, err := conn.Write(b[n:])
	return n + rest, err
}

// writeBuffers is bufs.WriteTo with as few calls as a TCP connection needs.
func (s *Socket) writeBuffers(bufs *net.Buffers) (int64, error) {
	if len(*bufs) == 1 {
		return bufs.WriteTo(s)
	}
	s.out.mu.Lock()
	defer s.out.mu.Unlock()
	conn, _ := s.attach()
	return bufs.WriteTo(conn)
}

// TryWrite is that of TryWriter. A nil Socket takes nothing.
func (s *Socket) TryWrite(b []byte) int {
	if s == nil {
		return 0
	}
	s.out.mu.Lock()
	defer s.out.mu.Unlock()
	return s.try(b)
}

func (s *Socket) try(b []byte) int {
	if len(b) == 0 || len(b) > smallIO {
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

// Close is that of the connection.
func (s *Socket) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.attachLocked()
	return s.conn.Close()
}

// CloseWrite ends one direction.
func (s *Socket) CloseWrite() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.attachLocked()
	return closeWrite(s.conn)
}

// LocalAddr is that of the connection.
func (s *Socket) LocalAddr() net.Addr { return s.local }

// RemoteAddr is that of the connection.
func (s *Socket) RemoteAddr() net.Addr { return s.remote }

// SetDeadline is SetReadDeadline and SetWriteDeadline.
func (s *Socket) SetDeadline(t time.Time) error {
	return cmp.Or(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}

// SetReadDeadline takes the socket out of a loop, which keeps no time.
func (s *Socket) SetReadDeadline(t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.attachLocked()
	s.readBy = t
	return s.conn.SetReadDeadline(t)
}

// SetWriteDeadline is that of the connection. In a loop it counts only for a write that has to wait.
func (s *Socket) SetWriteDeadline(t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writeBy = t; s.member != nil {
		return nil
	}
	return s.conn.SetWriteDeadline(t)
}

// SocketOf is nil for a connection that is no plain TCP.
func SocketOf(nc net.Conn) *Socket {
	s, _ := Fast(nc).(*Socket)
	return s
}
