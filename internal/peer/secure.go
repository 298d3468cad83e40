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

	"github.com/quirelog/quire/internal/transport"
	"github.com/quirelog/quire/status"
)

// TLS between nodes needs no authority, no names and no dates: each process makes a certificate that nobody looks at.
// Who is at the other end, the proof of the secret says, which covers the connection. Somebody in between has two
// connections, and no proof for either.
//
// Whoever was dialed speaks first, since released nodes wait for that. One that takes only TLS says no more than
// secureVersion. Others present themselves, and mark that they take it as well; the dialer begins with TLS if it wants
// to. A mark that somebody takes out makes a dialer that wants TLS hang up.

const (
	secureVersion = 255 // which no version of the rest will have
	// takesTLS is the lane of a node that was dialed, which has no other meaning there.
	takesTLS = Bulk
	// bindingLabel and bindingSize are of what names a connection in its proofs.
	bindingLabel = "EXPORTER-quire-nodes"
	bindingSize  = 32
)

var (
	errNoTLS = status.New(status.InsecureListen, "the other node does not speak TLS: upgrade it, and start this one with --insecure until that is done")
	errPlain = status.New(status.InsecureListen, "a node came without TLS: it is of an earlier version")
)

// throwAway is a configuration with a certificate of its own, for both sides.
func throwAway() (*tls.Config, error) {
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

// encrypted ends the handshake of TLS and names the connection.
func encrypted(c *tls.Conn) (binding []byte, err error) {
	if err := c.Handshake(); err != nil { // it has the connection's deadline
		return nil, status.New(status.Unavailable, "TLS between nodes: %w", err)
	}
	state := c.ConnectionState()
	return state.ExportKeyingMaterial(bindingLabel, nil, bindingSize)
}

// beginDialed reads how the other side presents itself, and begins TLS before that if it is to be.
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
	c := transport.Client(nc, m.tls)
	if binding, err = encrypted(c); err != nil {
		return c, nil, nil, nil, err
	}
	theirs, first, err = readHello(c)
	return c, binding, theirs, first, err
}

// beginAccepted says who this node is, and gives where the dialer's part is to be read.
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
	if begun[0] != transport.FirstByte {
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
	c := transport.Server(nc, begun, m.tls)
	if binding, err = encrypted(c); err != nil {
		return nil, nil, nil, nil, err
	}
	first = m.hello(takesTLS).encode()
	_, err = c.Write(first)
	return c, c, binding, first, err
}
