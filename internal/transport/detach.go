package transport

import (
	"net"
	"os"
	"syscall"
)

// A socket in a loop is detached from Go's poller, which would wake a thread for each packet. The only way out of that is to
// close the connection and go on with a second descriptor.

// detach hands the socket to a loop by join, unless somebody waits in a write or has set a deadline for reads.
func (s *Socket) detach(m *Member, join func(*Member, uintptr) bool) (joined bool) {
	if !s.out.mu.TryLock() {
		return false
	}
	defer s.out.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reader = m
	if !s.readBy.IsZero() || s.raw.Control(func(fd uintptr) { joined = join(m, fd) }) != nil || !joined {
		s.reader = nil
		return false
	}
	s.member = m
	_ = s.conn.Close() // the socket stays open
	return true
}

// attach takes the socket out of its loop, if it is in one.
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
	s.member, s.conn = nil, file // it does if there is no descriptor left for a connection
	if nc, err := net.FileConn(file); err == nil {
		s.conn = nc.(*net.TCPConn)
		_ = file.Close()
	}
	s.raw, _ = s.conn.SyscallConn()        // it is open,
	_ = s.conn.SetWriteDeadline(s.writeBy) // and does not block
}

// readDetached reads nothing of a socket that is attached again.
func (s *Socket) readDetached(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.member == nil {
		return 0, nil
	}
	return sysRead(s.member.fd, b)
}

// socketBelow is that of a connection with or without TLS, nil if it has none.
func socketBelow(nc net.Conn) *Socket {
	if p := PatientOf(nc); p != nil {
		nc = p.Conn
	}
	if p, ok := nc.(*peeked); ok {
		nc = p.Conn
	}
	s, _ := nc.(*Socket)
	return s
}
