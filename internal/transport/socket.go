package transport

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
)

// Socket is a TCP connection whose small reads and writes bypass the Go scheduler. They never block, and to tell the
// scheduler of a system call wakes its monitor thread, which costs more than the call.
type Socket struct {
	*net.TCPConn
	raw     syscall.RawConn
	in, out attempt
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
	s := &Socket{TCPConn: tcp, raw: raw}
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
	if len(b) == 0 || len(b) > smallIO {
		return s.TCPConn.Read(b)
	}
	in := &s.in
	in.mu.Lock()
	defer in.mu.Unlock()
	in.b = b
	err := s.raw.Read(in.call)
	in.b = nil
	switch {
	case err != nil:
		return 0, s.readError(errors.Unwrap(err))
	case in.err == syscall.EINTR:
		return s.TCPConn.Read(b)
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
	rest, err := s.TCPConn.Write(b[n:])
	return n + rest, err
}

// TryWrite writes what the kernel takes without waiting, so that a lone frame need not be handed to the goroutine that
// writes. Why it takes no more is for a Write of the rest to find out. A nil Socket takes nothing.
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
	out := &s.out
	out.b = b
	err := s.raw.Write(out.call)
	if out.b = nil; err != nil || out.err != nil {
		return 0
	}
	return out.n
}

// SocketOf is nil for a connection that is no plain TCP.
func SocketOf(nc net.Conn) *Socket {
	s, _ := Fast(nc).(*Socket)
	return s
}
