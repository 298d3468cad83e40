package cli_test

import (
	"io"
	"net"
	"sync"
)

// line is a TCP proxy that can simulate an outage of the broker.
type line struct {
	net.Listener
	target string

	mu    sync.Mutex
	away  bool
	conns []net.Conn
}

func (l *line) serve() {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		b, err := net.Dial("tcp", l.target)
		if err != nil {
			_ = c.Close()
			return
		}
		l.mu.Lock()
		if l.conns = append(l.conns, c, b); l.away {
			l.hangUp()
		}
		l.mu.Unlock()
		go func() { _, _ = io.Copy(b, c); _ = b.Close() }()
		go func() { _, _ = io.Copy(c, b); _ = c.Close() }()
	}
}

// cut starts or ends an outage, during which all existing and new connections are closed.
func (l *line) cut(away bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.away = away; away {
		l.hangUp()
	}
}

func (l *line) hangUp() {
	for _, c := range l.conns {
		_ = c.Close()
	}
	l.conns = nil
}
