package peer

import (
	"crypto/hmac"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/status"
)

// The handshake is a mutual challenge-response on the cluster secret. The acceptor sends its hello first, so
// that a dialer of another version detects the mismatch before it sends anything. The dialer sends its proof
// first, so that an unauthorized dialer gets nothing against which to test guesses of the secret.
//
//	acceptor: hello
//	dialer:   hello, proof
//	acceptor: welcome and proof, or an error
//
// With TLS, the whole exchange runs inside the encrypted connection; see secure.go.

const (
	welcome           = 1
	handshakeRejected = 0
	// maxRejectionBytes limits the encoded error of a rejected handshake.
	maxRejectionBytes = 8 << 10
)

var errSecret = status.New(status.Unauthorized, "the other node has a different cluster secret")

// dialerHandshake performs the dialer's side of the handshake. expected is the store that must be at the other
// end, or zero for any.
func (m *Mesh) dialerHandshake(nc net.Conn, l Lane, expected ident.StoreID, secret []byte) (net.Conn, *hello, error) {
	_ = nc.SetDeadline(time.Now().Add(m.cfg.HandshakeTimeout)) // a closed connection fails on the next read
	nc, binding, theirs, first, err := m.beginDialed(nc)
	if status.CodeOf(err) == status.VersionMismatch {
		_, _ = nc.Write(introduction(Version, nil)) // send our version, best effort, so that the other side can log the mismatch
	}
	if err != nil {
		return nil, nil, err
	}
	if !expected.IsZero() && theirs.cluster.IsZero() && !m.cfg.Cluster().IsZero() {
		m.cfg.FoundVacant(expected)
	}
	if m.isForeign(theirs) {
		m.reportForeign(nc, theirs) // continue until the other node rejects the handshake, so that it logs this too
	} else if !expected.IsZero() && theirs.Store != expected {
		return nil, nil, status.New(status.Unavailable, "the address belongs to node %s with store %v, expected store %v", theirs.Name, theirs.Store, expected)
	}
	second := m.hello(l).encode()
	if _, err := nc.Write(append(second[:len(second):len(second)], proof(secret, byDialer, first, second, binding)...)); err != nil {
		return nil, nil, err
	}
	if err := readHandshakeResult(nc, proof(secret, byAcceptor, first, second, binding)); err != nil {
		if theirs.Process == m.cfg.Self.Process {
			err = m.selfError()
		}
		return nil, nil, err
	}
	if err := m.checkRemote(theirs); err != nil {
		return nil, nil, err
	}
	theirs.auth = newAuthentication(secret, first, second, binding)
	return nc, theirs, nc.SetDeadline(time.Time{})
}

func readHandshakeResult(r io.Reader, proof []byte) error {
	b := make([]byte, 1+proofSize)
	if _, err := io.ReadFull(r, b[:3]); err != nil {
		return unexpected(err)
	}
	if b[0] == handshakeRejected {
		b = make([]byte, min(binary.LittleEndian.Uint16(b[1:]), maxRejectionBytes))
		if _, err := io.ReadFull(r, b); err != nil {
			return unexpected(err)
		}
		return decodeRejection(b)
	}
	if _, err := io.ReadFull(r, b[3:]); err != nil {
		return unexpected(err)
	}
	if b[0] != welcome || !hmac.Equal(b[1:], proof) {
		return errSecret
	}
	return nil
}

// acceptorHandshake performs the acceptor's side of the handshake, except for the final reply. The caller sends
// that by calling accept.
func (m *Mesh) acceptorHandshake(nc net.Conn) (_ net.Conn, theirs *hello, accept func() error, err error) {
	nc, in, binding, first, err := m.beginAccepted(nc)
	if err != nil {
		return nil, nil, nil, err
	}
	theirs, second, err := readHello(in)
	if err != nil {
		if binding != nil && m.cfg.Vacant() {
			m.cfg.Sought(nc.RemoteAddr(), false)
		}
		return nil, nil, nil, err
	}
	got := make([]byte, proofSize)
	if _, err := io.ReadFull(in, got); err != nil {
		return nil, nil, nil, unexpected(err)
	}
	secrets := m.cfg.Keyring.Secrets()
	at := slices.IndexFunc(secrets, func(s []byte) bool { return hmac.Equal(got, proof(s, byDialer, first, second, binding)) })
	switch {
	case at < 0:
		err = errSecret
	default:
		if m.isForeign(theirs) {
			m.reportForeign(nc, theirs)
		} else if !theirs.cluster.IsZero() && m.cfg.Vacant() {
			m.cfg.Sought(nc.RemoteAddr(), true)
		}
		err = m.checkRemote(theirs)
	}
	if err != nil {
		reject(nc, err)
		return nil, nil, nil, err
	}
	theirs.auth = newAuthentication(secrets[at], first, second, binding)
	return nc, theirs, func() error {
		_, err := nc.Write(append([]byte{welcome}, proof(secrets[at], byAcceptor, first, second, binding)...))
		if err != nil {
			return err
		}
		return nc.SetDeadline(time.Time{})
	}, nil
}

// reject sends a dialer the reason why its handshake failed.
func reject(nc net.Conn, why error) {
	text, err := wire.ErrorMessage(why).MarshalVT()
	if err != nil || len(text) > maxRejectionBytes {
		return
	}
	b := binary.LittleEndian.AppendUint16([]byte{handshakeRejected}, uint16(len(text)))
	_, _ = nc.Write(append(b, text...)) // the connection is closed either way
}
