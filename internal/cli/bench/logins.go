package bench

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

// badLogins sends requests with an invalid token over a pool of HTTPS connections, round-robin. The connections
// are reused because the broker limits the TLS handshakes of a host with many failed logins.
type badLogins struct {
	conns []net.Conn
	in    bufio.Reader
	// tried counts the requests sent, and refused the responses read.
	tried, refused int
}

const badLogin = "GET /v1/topics HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer admin.quire_wrong\r\n\r\n"

func (l *badLogins) dial(ctx context.Context, addr, pin string, n int) error {
	dialer := tls.Dialer{Config: tlsconf.Trust(pin, time.Now)}
	for range n {
		nc, err := dialer.DialContext(ctx, "tcp", addr)
		if err != nil {
			return err
		}
		l.conns = append(l.conns, nc)
	}
	return nil
}

func (l *badLogins) close() {
	for _, nc := range l.conns {
		_ = nc.Close()
	}
}

// try sends a login on the next connection.
func (l *badLogins) try() error {
	if l.tried-l.refused == len(l.conns) {
		if err := l.readRefusal(); err != nil {
			return err
		}
	}
	_, err := io.WriteString(l.conns[l.tried%len(l.conns)], badLogin)
	l.tried++
	return err
}

// drain reads the outstanding responses.
func (l *badLogins) drain() (err error) {
	for err == nil && l.refused < l.tried {
		err = l.readRefusal()
	}
	return err
}

func (l *badLogins) readRefusal() error {
	nc := l.conns[l.refused%len(l.conns)]
	l.refused++
	if err := nc.SetReadDeadline(time.Now().Add(stallTimeout)); err != nil {
		return err
	}
	l.in.Reset(nc)
	res, err := http.ReadResponse(&l.in, nil)
	if err != nil {
		return err
	}
	if res.StatusCode != http.StatusUnauthorized {
		err = status.New(status.Internal, "an invalid token got the response %s, want 401", res.Status)
	}
	return errors.Join(err, res.Body.Close())
}
