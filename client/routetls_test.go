package client

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"net"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Without a pin, any server may have a valid certificate for an advertised name, such as a broker of another cluster.
func TestRouteSendsCredentialsOnlyToServerWithGivenName(t *testing.T) {
	for _, c := range []struct {
		given, certified string
		trusted          bool
	}{
		{"front:1", "node", false},
		{"front:1", "front", true},
		{"front:1,node:1", "node", true},
	} {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		want(t, err, nil)
		template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{c.certified}, NotAfter: time.Now().Add(time.Hour)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
		want(t, err, nil)
		cert, err := x509.ParseCertificate(der)
		want(t, err, nil)

		ln, err := net.Listen("tcp", "127.0.0.1:0") // a refused TLS handshake needs buffers, which net.Pipe lacks
		want(t, err, nil)
		near, err := net.Dial("tcp", ln.Addr().String())
		want(t, err, nil)
		far, err := ln.Accept()
		want(t, errors.Join(err, ln.Close()), nil)
		cfg, err := newConfig("quire://"+c.given, []Option{
			WithDialer(func(context.Context, string, string) (net.Conn, error) { return near, nil }),
			WithToken(func(context.Context) (string, error) { return "secret", nil }),
		})
		want(t, err, nil)
		cfg.tls.RootCAs = x509.NewCertPool()
		cfg.tls.RootCAs.AddCert(cert)
		dialed := background(func() error { _, err := dialBroker(t.Context(), cfg, "node:1", "id", time.Minute); return err })

		server := tls.Server(far, &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}})
		r := wire.NewReader(server, wire.MaxHandshakeFrame)
		var hello quirev1.HelloRequest
		if r.ReadPreface() == nil {
			f, err := r.Next()
			want(t, err, nil)
			want(t, f.Unmarshal(&hello), nil)
		}
		_ = far.Close()
		<-dialed
		if sent := hello.Login == "secret"; sent != c.trusted {
			t.Errorf("given %s, a server certified as %s received the token: %v", c.given, c.certified, sent)
		}
	}
}
