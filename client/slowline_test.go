package client

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/tlsconf"
)

// slowLine accepts a few bytes every few seconds, and eventually stalls.
type slowLine struct {
	net.Conn
	pause time.Duration
	left  int
}

func (l *slowLine) Read(b []byte) (int, error) {
	<-time.After(l.pause)
	if l.left <= 0 {
		<-time.After(time.Hour)
		return 0, io.EOF
	}
	n, err := l.Conn.Read(b[:min(len(b), 1000)])
	l.left -= n
	return n, err
}

// A request that takes minutes on a slow network arrives intact. The connection fails only after 30 seconds
// without progress.
func TestSlowNetworkDoesNotBreakTLS(t *testing.T) {
	authority, err := tlsconf.NewAuthority()
	if err != nil {
		t.Fatal(err)
	}
	clock := func() time.Time { return time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC) }
	for _, taken := range []int{1 << 30, 50_000} {
		synctest.Test(t, func(t *testing.T) {
			certs := tlsconf.NewCertificates(clock)
			certs.SetAuthority(authority)
			near, far := net.Pipe()
			defer near.Close()
			line := &slowLine{Conn: far, left: 1 << 30}
			var got bytes.Buffer
			begun, ended := make(chan struct{}), make(chan struct{})
			go func() {
				defer close(ended)
				there := tls.Server(line, certs.Config())
				if there.Handshake() == nil {
					line.pause, line.left = 3*time.Second, taken
				}
				close(begun)
				_, _ = io.Copy(&got, there)
			}()
			here := tlsconf.Client(near, tlsconf.Trust(authority.Pin(), clock))
			go func() { _ = here.Handshake(); _, _ = here.Read(make([]byte, 1)) }()
			<-begun
			var o outbox
			o.init(here)
			payload := bytes.Repeat([]byte("0123456789"), 10_000)
			for id := range uint64(2) {
				if err := o.put(wire.TypeProduceRequest, id+1, &quirev1.ProduceRequest{Topic: "t"}, payload, nil, 0, false); err != nil {
					t.Fatal(err)
				}
				err = o.flush(here)
				if taken < len(payload) {
					if !errors.Is(err, os.ErrDeadlineExceeded) {
						t.Errorf("stalled connection: got %v, want a deadline error", err)
					}
					break
				}
				if err != nil {
					t.Errorf("request %d: %v", id+1, err)
				}
			}
			_ = here.Close()
			_ = near.Close()
			<-ended
			if taken > len(payload) && (bytes.Count(got.Bytes(), payload) != 2 || !o.progressed.Load()) {
				t.Errorf("received %d bytes, want 2 requests of %d bytes each and reported progress", got.Len(), len(payload))
			}
		})
	}
}
