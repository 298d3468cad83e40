package peer

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"math/big"
	"net"
	"time"

	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

// TLS between nodes needs no CA, host names or expiry dates. Each process generates a certificate that is never
// verified. Authentication comes from the proof of the cluster secret, which is bound to the TLS session. A man
// in the middle has two different sessions and cannot produce a valid proof for either.
//
// The acceptor sends first, because released versions wait for that. An acceptor that requires TLS sends only a
// preface with secureVersion. Any other acceptor sends its hello with a flag that offers TLS, and the dialer
// may then start a TLS handshake. If an attacker strips the flag, a dialer that requires TLS closes the
// connection.

const (
	secureVersion = 255 // sent as the version to demand TLS; never a real protocol version
	// takesTLS is the flag with which the accepting node offers TLS. It is sent in the lane field of that
	// node's first handshake message, where the field is otherwise unused.
	takesTLS = Bulk
	// bindingLabel and bindingSize are the parameters of the exported keying material that binds a proof to its
	// TLS session.
	bindingLabel = "EXPORTER-quire-nodes"
	bindingSize  = 32
)

var (
	errNoTLS = status.New(status.InsecureListen, "the other node does not support TLS: upgrade it, and run this node with --insecure until then")
	errPlain = status.New(status.InsecureListen, "a node running an older version connected without TLS")
)

// ephemeralTLSConfig returns a TLS configuration with a new self-signed certificate, for both dialing and
// accepting.
func ephemeralTLSConfig() (*tls.Config, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}, MinVersion: tls.VersionTLS13,
		InsecureSkipVerify: true, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
	}, nil
}

// completeTLS completes the TLS handshake and returns the channel binding.
func completeTLS(c *tls.Conn) (binding []byte, err error) {
	if err := c.Handshake(); err != nil { // bounded by the connection's deadline
		return nil, status.New(status.Unavailable, "peer TLS handshake: %w", err)
	}
	state := c.ConnectionState()
	return state.ExportKeyingMaterial(bindingLabel, nil, bindingSize)
}

// beginDialed reads the acceptor's hello on an outbound connection, first upgrading to TLS if either side
// requires it.
func (m *Mesh) beginDialed(nc net.Conn) (_ net.Conn, binding []byte, theirs *hello, first []byte, err error) {
	if first, err = readIntroduction(nc); err != nil {
		return nc, nil, nil, nil, err
	}
	if first[len(preface)] != secureVersion {
		theirs, err = parseIntroduction(first)
		switch {
		case err != nil || !m.cfg.Secure:
			return nc, nil, theirs, first, err
		case theirs.lane != takesTLS:
			return nc, nil, nil, nil, errNoTLS
		}
	}
	c := tlsconf.Client(nc, m.tls)
	if binding, err = completeTLS(c); err != nil {
		return c, nil, nil, nil, err
	}
	theirs, first, err = readHello(c)
	return c, binding, theirs, first, err
}

// beginAccepted sends this node's hello on an inbound connection, upgrading to TLS if the dialer starts it. It
// returns the reader from which to read the dialer's hello.
func (m *Mesh) beginAccepted(nc net.Conn) (_ net.Conn, in io.Reader, binding, first []byte, err error) {
	first = m.hello(takesTLS).encode()
	onlyTLS := m.demandsTLS()
	if onlyTLS {
		first = introduction(secureVersion, nil)
	}
	if _, err := nc.Write(first); err != nil {
		return nil, nil, nil, nil, err
	}
	begun := make([]byte, 1)
	if _, err := io.ReadFull(nc, begun); err != nil {
		if !onlyTLS && m.discovery.plainDialers.Load() && m.cfg.Vacant() {
			m.cfg.Sought(nc.RemoteAddr(), false)
		}
		return nil, nil, nil, nil, unexpected(err)
	}
	if begun[0] != tlsconf.FirstByte {
		if m.cfg.Secure {
			return nil, nil, nil, nil, errPlain
		}
		in = io.MultiReader(bytes.NewReader(begun), nc)
		if onlyTLS {
			if _, err := readIntroduction(in); err != nil {
				return nil, nil, nil, nil, err
			}
			m.discovery.plainDialers.Store(true)
			return nil, nil, nil, nil, errPlain
		}
		return nc, in, nil, first, nil
	}
	c := tlsconf.Server(nc, begun, m.tls)
	if binding, err = completeTLS(c); err != nil {
		return nil, nil, nil, nil, err
	}
	first = m.hello(takesTLS).encode()
	_, err = c.Write(first)
	return c, c, binding, first, err
}
