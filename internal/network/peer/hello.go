package peer

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"io"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

const (
	// Version is the version of the node-to-node handshake and framing.
	Version = 1

	maxName = 255
	// preface is the fixed string at the start of each side's first handshake message. The protocol version
	// follows it.
	preface     = "QUIRE\x00P"
	prefaceSize = len(preface) + 1 + 2
	maxHello    = 1 << 10
	proofSize   = sha256.Size
	nonceSize   = 32
	// writtenMark is a prefix that marks a handshake nonce as also carrying the number of group commits that
	// the node's store has completed.
	writtenMark = "QUIREWRT"
	// levelMark precedes the byte of a nonce that holds the node's feature level. It starts at levelOffset.
	levelMark   = "QLVL"
	levelOffset = 16
)

// hello is the handshake message in which a node identifies itself; see FORMAT.md.
type hello struct {
	Remote
	lane    Lane
	cluster ident.Incarnation
	nonce   [nonceSize]byte
	// auth is not part of the message. It is set once the sender has proven a secret.
	auth *authentication
}

func (m *Mesh) hello(l Lane) *hello {
	h := &hello{Remote: m.cfg.Self, lane: l, cluster: m.cfg.Cluster()}
	_, _ = rand.Read(h.nonce[:]) // crypto/rand.Read never returns an error
	if m.cfg.Written != nil {
		// Older nodes treat the marker and the group commit count as part of the random nonce. The nonce's
		// remaining bytes provide enough randomness.
		n := copy(h.nonce[:], writtenMark)
		binary.LittleEndian.PutUint64(h.nonce[n:], m.cfg.Written())
	}
	if h.Level != 0 {
		copy(h.nonce[levelOffset:], append([]byte(levelMark), byte(h.Level)))
	}
	return h
}

func (h *hello) encode() []byte {
	body := []byte{byte(h.lane), 0}
	if h.Joining {
		body[1] = 1
	}
	for _, b := range [][]byte{h.cluster[:], h.Store[:], h.Process[:], h.nonce[:]} {
		body = append(body, b...)
	}
	return introduction(Version, append(body, h.Name...))
}

// introduction frames the body of a handshake message by prefixing the protocol's fixed preface, the version
// and the body's length.
func introduction(version byte, body []byte) []byte {
	b := append([]byte(preface), version)
	b = binary.LittleEndian.AppendUint16(b, uint16(len(body)))
	return append(b, body...)
}

// readHello reads the other side's hello and returns it in both parsed and raw form. The preface and length are
// the same in all versions, so a version mismatch can be reported as such.
func readHello(r io.Reader) (*hello, []byte, error) {
	b, err := readIntroduction(r)
	if err != nil {
		return nil, nil, err
	}
	h, err := parseIntroduction(b)
	return h, b, err
}

// readIntroduction reads a preface, version, length and body, without checking the version.
func readIntroduction(r io.Reader) ([]byte, error) {
	b := make([]byte, prefaceSize, maxHello+prefaceSize)
	if _, err := io.ReadFull(r, b[:len(preface)]); err != nil {
		return nil, unexpected(err)
	}
	if !bytes.HasPrefix(b, []byte(preface)) {
		return nil, status.New(status.ProtocolViolation,
			"expected the peer protocol preface, got %q: the peer port is only for connections between cluster nodes", b[:len(preface)])
	}
	if _, err := io.ReadFull(r, b[len(preface):]); err != nil {
		return nil, unexpected(err)
	}
	n := int(binary.LittleEndian.Uint16(b[len(preface)+1:]))
	if n > maxHello {
		return nil, status.New(status.ProtocolViolation, "peer hello of %d bytes exceeds the limit of %d", n, maxHello)
	}
	b = b[:prefaceSize+n]
	if _, err := io.ReadFull(r, b[prefaceSize:]); err != nil {
		return nil, unexpected(err)
	}
	return b, nil
}

func parseIntroduction(b []byte) (*hello, error) {
	if v := b[len(preface)]; v != Version {
		return nil, status.New(status.VersionMismatch,
			"the other node uses peer protocol version %d, but this node uses version %d", v, Version)
	}
	return parseHello(b[prefaceSize:])
}

func parseHello(b []byte) (*hello, error) {
	const fixed = 2 + 3*16 + nonceSize
	if len(b) < fixed || len(b) > fixed+maxName || b[0] >= byte(lanes) || b[1] > 1 {
		return nil, status.New(status.ProtocolViolation, "malformed peer hello")
	}
	h := &hello{lane: Lane(b[0]), Remote: Remote{Joining: b[1] == 1, Name: string(b[fixed:])}}
	b = b[2:]
	for _, field := range [][]byte{h.cluster[:], h.Store[:], h.Process[:], h.nonce[:]} {
		b = b[copy(field, b):]
	}
	if at, ok := bytes.CutPrefix(h.nonce[:], []byte(writtenMark)); ok {
		h.Written = binary.LittleEndian.Uint64(at)
	}
	if at, ok := bytes.CutPrefix(h.nonce[levelOffset:], []byte(levelMark)); ok {
		h.Level = feature.Level(at[0])
	}
	if h.Store.IsZero() || h.Process.IsZero() {
		return nil, status.New(status.ProtocolViolation, "peer hello has no store ID or process ID")
	}
	return h, nil
}

// byAcceptor and byDialer are labels mixed into the handshake's HMAC, so that the two sides compute different
// values. This prevents a reflection attack.
const (
	byAcceptor = "the node that was dialed"
	byDialer   = "the node that dialed"
)

// proof returns the HMAC with which side proves that it knows the secret. acceptor and dialer are the two
// encoded hellos, whose identities and fresh nonces prevent a replay. binding is the TLS channel binding, if
// any, which prevents a man in the middle from relaying the proof to another connection.
func proof(secret []byte, side string, acceptor, dialer, binding []byte) []byte {
	h := hmac.New(sha256.New, secret)
	for _, b := range [][]byte{[]byte(side), acceptor, dialer, binding} {
		_, _ = h.Write(b) // hash writes never fail
	}
	return h.Sum(nil)
}

// checkRemote returns an error if an authenticated node must be rejected anyway: it is this process, has the
// same store, belongs to another cluster, or fails Config.Admit.
func (m *Mesh) checkRemote(theirs *hello) error {
	ours, self := m.cfg.Cluster(), m.cfg.Self
	switch {
	case theirs.Process == self.Process:
		return m.selfError()
	case theirs.Store == self.Store:
		return status.New(status.InvalidArgument, "nodes %s and %s have the same store ID %v: a data directory was copied or is shared",
			theirs.Name, self.Name, self.Store)
	case !theirs.cluster.IsZero() && !ours.IsZero() && theirs.cluster != ours:
		return status.New(status.InvalidArgument, "node %s belongs to cluster %v, but node %s belongs to cluster %v",
			theirs.Name, theirs.cluster, self.Name, ours)
	}
	return m.cfg.Admit(theirs.Remote)
}
