package bench

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/tasks"
	"github.com/quirelog/quire/internal/transport"
	"github.com/quirelog/quire/status"
)

// badLogins are HTTPS connections of which each tries a wrong token once a second. They are kept, since a host that is
// refused so often gets few handshakes.
type badLogins struct {
	conns []net.Conn
	// refused are the logins of all turns, which took so long.
	refused uint64
	took    time.Duration
}

const badLogin = "GET /v1/topics HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer admin.quire_wrong\r\n\r\n"

func (l *badLogins) dial(ctx context.Context, addr, pin string, n int) error {
	dialer := tls.Dialer{Config: transport.Trust(pin, time.Now)}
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

// beside runs f while logins are refused.
func (l *badLogins) beside(ctx context.Context, f func() error) error {
	trying, stop := context.WithCancel(ctx)
	var all errgroup.Group
	var refused atomic.Uint64
	began := time.Now()
	for i, nc := range l.conns {
		all.Go(func() error {
			in, pace := bufio.NewReaderSize(nc, 1024), paceOf(i, len(l.conns), float64(len(l.conns)))
			for n := uint64(0); ; n++ {
				if pace.wait(trying.Done(), n, time.Since(began)); trying.Err() != nil {
					return nil
				}
				if err := tryLogin(nc, in); err != nil {
					return err
				}
				refused.Add(1)
			}
		})
	}
	tasks.Pause(ctx, transport.SlowRefusal) // until answers come as fast as requests
	before, from := refused.Load(), time.Now()
	err := f()
	l.refused, l.took = l.refused+refused.Load()-before, l.took+time.Since(from)
	stop()
	return errors.Join(err, all.Wait())
}

func tryLogin(nc net.Conn, in *bufio.Reader) error {
	if err := nc.SetDeadline(time.Now().Add(patience)); err != nil {
		return err
	}
	if _, err := io.WriteString(nc, badLogin); err != nil {
		return err
	}
	res, err := http.ReadResponse(in, nil)
	if err != nil {
		return err
	}
	if res.StatusCode != http.StatusUnauthorized {
		err = status.New(status.Internal, "a wrong token is answered with %s", res.Status)
	}
	return errors.Join(err, res.Body.Close())
}

// refuser is the minimal server for bad logins: it reads one, waits as a broker does, and writes a fixed answer.
type refuser struct {
	ln      net.Listener
	pin     string
	serving sync.WaitGroup
}

func newRefuser(ctx context.Context) (*refuser, error) {
	authority, err := transport.NewAuthority()
	if err != nil {
		return nil, err
	}
	certificates := transport.NewCertificates(time.Now)
	certificates.Use(authority)
	s := &refuser{pin: authority.Pin()}
	if s.ln, err = tls.Listen("tcp", "127.0.0.1:0", certificates.Config()); err != nil {
		return nil, err
	}
	s.serving.Go(func() {
		for nc, err := s.ln.Accept(); err == nil; nc, err = s.ln.Accept() {
			s.serving.Go(func() { refuse(ctx, nc) })
		}
	})
	return s, nil
}

func refuse(ctx context.Context, nc net.Conn) {
	defer nc.Close()
	for request := make([]byte, len(badLogin)); ; {
		if _, err := io.ReadFull(nc, request); err != nil {
			return
		}
		tasks.Pause(ctx, transport.SlowRefusal)
		if _, err := io.WriteString(nc, "HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n"); err != nil {
			return
		}
	}
}

// close waits until its clients have left.
func (s *refuser) close() {
	_ = s.ln.Close()
	s.serving.Wait()
}
