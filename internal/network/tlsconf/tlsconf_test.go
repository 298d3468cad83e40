package tlsconf

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/status"

	"github.com/quirelog/quire/internal/network/eventloop"
)

func authority(t *testing.T) *Authority {
	t.Helper()
	a, err := NewAuthority()
	if err != nil {
		t.Fatal(err)
	}
	b, err := a.Encode()
	if err != nil {
		t.Fatal(err)
	}
	back, err := DecodeAuthority(b) // as another node would load it
	if err != nil || back.Pin() != a.Pin() {
		t.Fatalf("authority does not round-trip: %v", err)
	}
	return back
}

// shake performs a TLS handshake and returns the client's error.
func shake(t *testing.T, server, client *tls.Config) error {
	t.Helper()
	here, there := net.Pipe()
	defer here.Close()
	defer there.Close()
	go func() {
		_ = tls.Server(there, server).Handshake()
	}()
	return tls.Client(here, client).Handshake()
}

func TestCertificateIsRenewedBeforeExpiry(t *testing.T) {
	a, now := authority(t), time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	clock := func() time.Time { return now }
	c := NewCertificates(clock)
	if err := shake(t, c.Config(), Trust(a.Pin(), clock)); err == nil {
		t.Error("handshake succeeded without a CA")
	}
	c.SetAuthority(a)
	// A client connects weekly for ten years to a node that never restarts.
	for range 520 {
		if err := shake(t, c.Config(), Trust(a.Pin(), clock)); err != nil {
			t.Fatalf("%v: %v", now, err)
		}
		now = now.Add(7 * 24 * time.Hour)
	}
}

func TestTrustRejectsForeignCertificates(t *testing.T) {
	a, other := authority(t), authority(t)
	now := time.Now()
	at := func(d time.Duration) func() time.Time { return func() time.Time { return now.Add(d) } }
	of := func(a *Authority, d time.Duration) *tls.Config {
		c := NewCertificates(at(d))
		c.SetAuthority(a)
		return c.Config()
	}
	self := selfSigned(t, a)
	for name, tt := range map[string]struct {
		server *tls.Config
		want   string
	}{
		"its own":               {of(a, 0), ""},
		"a client's slow clock": {of(a, 23*time.Hour), ""},
		"another cluster":       {of(other, 0), "belongs to another cluster, or the connection is intercepted"},
		"expired":               {of(a, -31*24*time.Hour), "is only valid from"},
		"not valid yet":         {of(a, 48*time.Hour), "is only valid from"},
		"self-signed":           {self, "cannot verify"},
	} {
		err := shake(t, tt.server, Trust(a.Pin(), at(0)))
		switch {
		case tt.want == "" && err != nil:
			t.Errorf("%s: %v", name, err)
		case tt.want != "" && (status.CodeOf(err) != status.Untrusted || !strings.Contains(err.Error(), tt.want)):
			t.Errorf("%s: %v, want %q", name, err, tt.want)
		}
	}
	// Clients that load the CA from a file also verify the host name, so the certificate must cover any
	// requested name.
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(a.Certificate())
	for _, name := range []string{"quire.example.com", "localhost", "127.0.0.1"} {
		if err := shake(t, of(a, 0), &tls.Config{RootCAs: roots, ServerName: name}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := shake(t, of(a, 0), &tls.Config{RootCAs: roots, ServerName: "192.0.2.1"}); err == nil {
		t.Error("handshake succeeded for an address not in the certificate")
	}
}

// selfSigned returns a server configuration that presents a self-signed certificate followed by a's
// certificate, without having a's key.
func selfSigned(t *testing.T, a *Authority) *tls.Config {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: serial(), NotAfter: time.Now().Add(time.Hour), DNSNames: []string{"localhost"}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der, a.cert.Raw}, PrivateKey: key}}}
}

func TestMalformedPinsAndAuthoritiesAreRejected(t *testing.T) {
	a := authority(t)
	for _, pin := range []string{"", a.Pin()[1:], a.Pin() + "x", "%%%"} {
		if CheckPin(pin) == nil {
			t.Errorf("CheckPin(%q) succeeded, want an error", pin)
		}
	}
	other, err := authority(t).Encode()
	if err != nil {
		t.Fatal(err)
	}
	mixed := append(a.Certificate(), other[strings.Index(string(other), "-----BEGIN PRIVATE"):]...)
	for _, b := range [][]byte{nil, a.Certificate(), mixed, other[:len(other)/2]} {
		if _, err := DecodeAuthority(b); err == nil {
			t.Errorf("DecodeAuthority accepted %.80s", b)
		}
	}
}

func listen(t *testing.T, cfg *tls.Config) (net.Listener, string) {
	t.Helper()
	below, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := Listen(below, cfg, nil, 10_000)
	t.Cleanup(func() { _ = l.Close() })
	return l, below.Addr().String()
}

func TestListenerDetectsTLSByFirstByte(t *testing.T) {
	a := authority(t)
	c := NewCertificates(time.Now)
	c.SetAuthority(a)
	l, addr := listen(t, c.Config())
	go func() {
		if nc, err := tls.Dial("tcp", addr, Trust(a.Pin(), time.Now)); err == nil {
			_, _ = nc.Write([]byte("secret"))
		}
	}()
	nc, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 6)
	if _, err := io.ReadFull(nc, b); err != nil || string(b) != "secret" || eventloop.StallConnOf(nc) == nil {
		t.Errorf("%q, %v, %T", b, err, nc)
	}
	go func() {
		if nc, err := net.Dial("tcp", addr); err == nil {
			_, _ = nc.Write([]byte("QUIRE!"))
		}
	}()
	if nc, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(nc, b); err != nil || string(b) != "QUIRE!" {
		t.Errorf("%q, %v", b, err)
	}
	if _, plain := nc.(*Plain); !plain {
		t.Errorf("plaintext connection has type %T, want *Plain", nc)
	}
	_ = l.Close()
	if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("accept on a closed listener: %v", err)
	}
}

// pipes is a listener for in-memory connections.
type pipes struct {
	conns chan net.Conn
	done  chan struct{}
}

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.done:
		return nil, net.ErrClosed
	}
}
func (p *pipes) Close() error   { close(p.done); return nil }
func (p *pipes) Addr() net.Addr { return &net.TCPAddr{} }

// Connections that send nothing do not block other clients, and are closed after the handshake timeout.
func TestSilentConnectionsDoNotBlockClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// The synctest clock starts in 2000, before the CA is valid.
		clock := func() time.Time { return time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC) }
		a := authority(t)
		c := NewCertificates(clock)
		c.SetAuthority(a)
		below := &pipes{make(chan net.Conn), make(chan struct{})}
		l := Listen(below, c.Config(), nil, 10_000)
		defer l.Close()
		silent := make([]net.Conn, 0, 3*MaxHandshakes)
		for range cap(silent) {
			here, there := net.Pipe()
			below.conns <- there
			silent = append(silent, here)
		}
		here, there := net.Pipe()
		below.conns <- there
		go func() { _, _ = io.Copy(io.Discard, tls.Client(here, Trust(a.Pin(), clock))) }()
		nc, err := l.Accept()
		if err != nil || eventloop.StallConnOf(nc) == nil {
			t.Fatalf("%T, %v", nc, err)
		}
		defer nc.Close()
		begin := time.Now()
		for _, nc := range silent {
			if _, err := nc.Read(make([]byte, 1)); err == nil {
				t.Error("Read on an idle connection succeeded, want it closed")
			}
		}
		if took := time.Since(begin); took > HandshakeTimeout {
			t.Errorf("silent connections were kept for %v", took)
		}
	})
}

// Connections that complete the handshake, or send one non-TLS byte, but never log in cannot fill up the
// server.
func TestUnauthenticatedConnectionsAreEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := func() time.Time { return time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC) }
		a, c := authority(t), NewCertificates(clock)
		c.SetAuthority(a)
		below := &pipes{make(chan net.Conn), make(chan struct{})}
		l := Listen(below, c.Config(), nil, 4)
		defer l.Close()
		var all []net.Conn
		for i := range 6 {
			here, there := net.Pipe()
			defer here.Close()
			below.conns <- there
			go func() {
				if i%2 == 0 {
					_, _ = io.Copy(io.Discard, tls.Client(here, Trust(a.Pin(), clock)))
				} else {
					_, _ = here.Write([]byte("Q"))
				}
			}()
			nc, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			if all = append(all, nc); i == 0 {
				MarkAuthenticated(nc)
			}
		}
		for i, nc := range all {
			if open := nc.SetDeadline(time.Time{}) == nil; open != (i == 0 || i >= 4) {
				t.Errorf("connection %d: open = %v", i, open)
			}
		}
	})
}

func TestExcessLoginFailuresAreDelayed(t *testing.T) {
	var slow Throttle
	now := time.Now()
	for i := range 2 * allowedLoginFailures {
		if held := slow.RecordFailure("192.0.2.1:1", now) > 0; held != (i >= allowedLoginFailures) {
			t.Errorf("login failure %d: delayed = %v", i, held)
		}
	}
}

// FuzzServerName requests a certificate for an arbitrary server name, as any TLS client can.
func FuzzServerName(f *testing.F) {
	a, err := NewAuthority()
	if err != nil {
		f.Fatal(err)
	}
	c := NewCertificates(time.Now)
	c.SetAuthority(a)
	f.Add("broker-1.example.com")
	f.Add("::ffff:1.2.3.4")
	f.Fuzz(func(t *testing.T, name string) {
		if cert, _, err := c.choose(&tls.ClientHelloInfo{ServerName: name}); err == nil && cert.Leaf.IsCA || len(c.issued) > maxIssued {
			t.Errorf("%q was served a CA certificate, or too many certificates are cached (%d)", name, len(c.issued))
		}
	})
}

func TestRepeatedLoginFailuresThrottleHandshakes(t *testing.T) {
	var slow Throttle
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	shaken := 0
	for range 10_000 { // 1,000 attempts per second
		now = now.Add(time.Millisecond)
		if slow.Delay("192.0.2.1:1", now) == 0 {
			shaken++
		}
		slow.RecordFailure("192.0.2.1:2", now)
		if d := slow.Delay("192.0.2.2:1", now); d != 0 {
			t.Fatalf("another host waits for %v", d)
		}
	}
	if shaken > 100 {
		t.Errorf("%d handshakes at once", shaken)
	}
	if d := slow.Delay("192.0.2.1:1", now); d < HandshakeTimeout {
		t.Errorf("next handshake is delayed by %v, want at least HandshakeTimeout", d)
	}
	if d := slow.Delay("192.0.2.1:1", now.Add(throttleDuration+1)); d != 0 {
		t.Errorf("Delay after the throttle expired = %v, want 0", d)
	}
	slow.RecordFailure("[2001:db8::1]:1", now)
	if d := slow.Delay("[2001:db8::1]:1", now); d != 0 {
		t.Errorf("Delay after a single failure = %v, want 0", d)
	}
	for i := range 3 * maxThrottled {
		slow.RecordFailure(fmt.Sprint(i), now)
	}
	if len(slow.hosts) > maxThrottled {
		t.Errorf("%d hosts are remembered", len(slow.hosts))
	}
}
