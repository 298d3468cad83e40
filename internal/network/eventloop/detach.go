package eventloop

import (
	"net"
	"os"
	"syscall"
)

// A socket in an event loop is detached from Go's network poller, which would otherwise wake a thread for every
// packet. The only way to deregister it is to close the net.Conn and continue with a duplicate descriptor.

// detach moves the socket into an event loop by calling join, and reports whether it succeeded. It fails if a
// write is in progress or a read deadline is set.
func (s *Socket) detach(m *Member, join func(*Member, uintptr) bool) (joined bool) {
	if !s.out.mu.TryLock() {
		return false
	}
	defer s.out.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reader = m
	if !s.readDeadline.IsZero() || s.raw.Control(func(fd uintptr) { joined = join(m, fd) }) != nil || !joined {
		s.reader = nil
		return false
	}
	s.member = m
	_ = s.conn.Close() // the duplicate descriptor keeps the socket open
	return true
}

// attach returns the socket to Go's poller if it is in an event loop, and returns the current connection.
func (s *Socket) attach() (stream, syscall.RawConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.attachLocked()
	return s.conn, s.raw
}

func (s *Socket) attachLocked() {
	if s.member == nil {
		return
	}
	s.member.remove()
	file := os.NewFile(s.member.fd, "tcp")
	s.member, s.conn = nil, file // use the file itself if FileConn cannot duplicate its descriptor
	if nc, err := net.FileConn(file); err == nil {
		s.conn = nc.(*net.TCPConn)
		_ = file.Close()
	}
	s.raw, _ = s.conn.SyscallConn()              // cannot fail: the descriptor is open
	_ = s.conn.SetWriteDeadline(s.writeDeadline) // cannot fail: the descriptor is non-blocking
}

// readDetached does a non-blocking read on the event loop's descriptor. It returns 0, nil if the socket has
// left the loop.
func (s *Socket) readDetached(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.member == nil {
		return 0, nil
	}
	return sysRead(s.member.fd, b)
}

// underlyingSocket returns the Socket beneath a plain or TLS connection, or nil if there is none.
func underlyingSocket(nc net.Conn) *Socket {
	if p := StallConnOf(nc); p != nil {
		nc = p.Conn
		if w, ok := nc.(interface{ Unwrap() net.Conn }); ok {
			nc = w.Unwrap()
		}
	}
	s, _ := nc.(*Socket)
	return s
}
