package peer

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"io"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/status"
)

const (
	// Version is the version of what nodes say to each other, as far as this package
	// has a part in it.
	Version = 1

	maxName = 255
	// preface begins what each side says; the version is behind it.
	preface     = "QUIRE\x00P"
	prefaceSize = len(preface) + 1 + 2
	maxHello    = 1 << 10
	proofSize   = sha256.Size
	nonceSize   = 32
	// writtenMark begins a nonce that says how far the node's store has written.
	writtenMark = "QUIREWRT"
)

// hello is how a node presents itself. FORMAT.md draws it.
type hello struct {
	Remote
	lane    Lane
	cluster ident.Incarnation
	nonce   [nonceSize]byte
}

func (m *Mesh) hello(l Lane) *hello {
	h := &hello{Remote: m.cfg.Self, lane: l, cluster: m.cfg.Cluster()}
	_, _ = rand.Read(h.nonce[:]) // it never fails: it crashes the program instead
	if m.cfg.Written != nil {
		// Nodes that know nothing of this take it for a part of the nonce, which is long enough without.
		n := copy(h.nonce[:], writtenMark)
		binary.LittleEndian.PutUint64(h.nonce[n:], m.cfg.Written())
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

// introduction is the preface with what follows it.
func introduction(version byte, body []byte) []byte {
	b := append([]byte(preface), version)
	b = binary.LittleEndian.AppendUint16(b, uint16(len(body)))
	return append(b, body...)
}

// readHello reads what the other side says first, and gives its bytes as well. All
// versions have the preface and the length, so that a node of another one is told so
// and not cut off.
func readHello(r io.Reader) (*hello, []byte, error) {
	b, err := readIntroduction(r)
	if err != nil {
		return nil, nil, err
	}
	h, err := parseIntroduction(b)
	return h, b, err
}

// readIntroduction reads the preface with what follows it, in whatever version.
func readIntroduction(r io.Reader) ([]byte, error) {
	b := make([]byte, prefaceSize, maxHello+prefaceSize)
	if _, err := io.ReadFull(r, b[:len(preface)]); err != nil {
		return nil, unexpected(err)
	}
	if !bytes.HasPrefix(b, []byte(preface)) {
		return nil, status.New(status.ProtocolViolation,
			"the connection began with %q: this port is for the nodes of a cluster, and no node is there", b[:len(preface)])
	}
	if _, err := io.ReadFull(r, b[len(preface):]); err != nil {
		return nil, unexpected(err)
	}
	n := int(binary.LittleEndian.Uint16(b[len(preface)+1:]))
	if n > maxHello {
		return nil, status.New(status.ProtocolViolation, "a node presented itself in %d bytes, at most %d", n, maxHello)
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
			"the other node speaks version %d of the protocol between nodes, this one version %d", v, Version)
	}
	return parseHello(b[prefaceSize:])
}

func parseHello(b []byte) (*hello, error) {
	const fixed = 2 + 3*16 + nonceSize
	if len(b) < fixed || len(b) > fixed+maxName || b[0] >= byte(lanes) || b[1] > 1 {
		return nil, status.New(status.ProtocolViolation, "a node presented itself in a way that has no meaning")
	}
	h := &hello{lane: Lane(b[0]), Remote: Remote{Joining: b[1] == 1, Name: string(b[fixed:])}}
	b = b[2:]
	for _, field := range [][]byte{h.cluster[:], h.Store[:], h.Process[:], h.nonce[:]} {
		b = b[copy(field, b):]
	}
	if at, ok := bytes.CutPrefix(h.nonce[:], []byte(writtenMark)); ok {
		h.Written = binary.LittleEndian.Uint64(at)
	}
	if h.Store.IsZero() || h.Process.IsZero() {
		return nil, status.New(status.ProtocolViolation, "a node presented itself without an identity")
	}
	return h, nil
}

// The sides of a connection prove different things, so that none can give back what
// it was told.
const (
	byAcceptor = "the node that was dialed"
	byDialer   = "the node that dialed"
)

// proof shows that side knows the secret, in this one conversation: acceptor and
// dialer are what the two have said, with their identities and fresh nonces. binding names the
// connection with TLS, so that nobody between the two can hand the proof on from one to another.
func (m *Mesh) proof(side string, acceptor, dialer, binding []byte) []byte {
	h := hmac.New(sha256.New, m.cfg.Secret)
	for _, b := range [][]byte{[]byte(side), acceptor, dialer, binding} {
		_, _ = h.Write(b) // a hash takes all
	}
	return h.Sum(nil)
}

// fits says why a node that knows the secret is refused all the same.
func (m *Mesh) fits(theirs *hello) error {
	ours, self := m.cfg.Cluster(), m.cfg.Self
	switch {
	case theirs.Process == self.Process:
		return m.selfError()
	case theirs.Store == self.Store:
		return status.New(status.InvalidArgument, "nodes %s and %s both have the store %v: a data directory was copied, or serves two",
			theirs.Name, self.Name, self.Store)
	case !theirs.cluster.IsZero() && !ours.IsZero() && theirs.cluster != ours:
		return status.New(status.InvalidArgument, "node %s is of cluster %v and node %s of cluster %v",
			theirs.Name, theirs.cluster, self.Name, ours)
	}
	return m.cfg.Admit(theirs.Remote)
}
