package peer

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/status"
)

// While the cluster secret is being replaced, a node has several secrets. A handshake uses any one that both sides
// have. Each side then proves its other secrets on the open connection, in the bodies of pings. When a secret is
// dropped, a connection stays open if the other side has proven one that remains. Reconnecting instead would fail the
// calls in flight, and could move the leadership of every range.

// maxProofs is the number of proofs that a connection remembers. It exceeds the number of secrets that a node has.
const maxProofs = 8

// Keyring holds the cluster secrets that a node accepts. It is safe for concurrent use, and several Meshes may share it.
type Keyring struct {
	secrets atomic.Pointer[[][]byte]
}

// NewKeyring returns a Keyring with the given secrets; see Set.
func NewKeyring(secrets ...[]byte) *Keyring {
	k := new(Keyring)
	k.secrets.Store(&secrets)
	return k
}

// Set replaces the secrets. A dialer tries them in the given order. Connections on which the other side has proven
// none of them are closed at their next keepalive check.
func (k *Keyring) Set(secrets [][]byte) {
	if !slices.EqualFunc(secrets, k.Secrets(), bytes.Equal) {
		k.secrets.Store(&secrets)
	}
}

// Secrets returns the secrets, which the caller must not modify.
func (k *Keyring) Secrets() [][]byte { return *k.secrets.Load() }

// authentication records how a connection's handshake was authenticated.
type authentication struct {
	secret []byte
	// transcript is a hash of the hellos and the channel binding. It ties later proofs to the connection.
	transcript [sha256.Size]byte
}

func newAuthentication(secret, acceptor, dialer, binding []byte) *authentication {
	return &authentication{secret, sha256.Sum256(slices.Concat(acceptor, dialer, binding))}
}

// laterProof returns the HMAC with which one side proves a secret after the handshake.
func (a *authentication) laterProof(secret []byte, dialer bool) []byte {
	side := byAcceptor
	if dialer {
		side = byDialer
	}
	return proof(secret, side+" also knows", a.transcript[:], nil, nil)
}

// provenSecrets tracks the secrets that the other side of a connection has proven.
type provenSecrets struct {
	*authentication

	mu sync.Mutex
	// proofs holds the last proofs received. They are verified on demand, because this node may get a secret later
	// than the other one.
	proofs [][]byte
	// checked is the list of secrets at the last complete run of checkSecrets.
	checked atomic.Pointer[[][]byte]
}

// recordProofs stores the proofs in the body of a ping.
func (c *conn) recordProofs(body []byte) {
	if len(body) == 0 || len(body)%proofSize != 0 || len(body) > maxProofs*proofSize {
		return
	}
	p := &c.proven
	p.mu.Lock()
	defer p.mu.Unlock()
	p.proofs = slices.AppendSeq(p.proofs, slices.Chunk(bytes.Clone(body), proofSize))
	p.proofs = slices.Delete(p.proofs, 0, max(len(p.proofs)-maxProofs, 0))
}

// hasProven reports whether the other side has proven that it knows secret.
func (c *conn) hasProven(secret []byte) bool {
	p := &c.proven
	if bytes.Equal(secret, p.secret) {
		return true
	}
	want := p.laterProof(secret, !c.dialed)
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.proofs, func(got []byte) bool { return hmac.Equal(got, want) })
}

// checkSecrets runs whenever this node's secrets have changed. It closes the connection if the other side has proven
// none of them, and otherwise proves them to the other side.
func (c *conn) checkSecrets() {
	secrets := c.mesh.cfg.Keyring.secrets.Load()
	if c.proven.checked.Load() == secrets {
		return
	}
	if !slices.ContainsFunc(*secrets, c.hasProven) {
		c.abort(status.New(status.Unavailable, "node %s authenticated with a cluster secret that is no longer accepted", c.remote.Name))
		return
	}
	var proofs []byte
	for _, secret := range *secrets {
		if !bytes.Equal(secret, c.proven.secret) {
			proofs = append(proofs, c.proven.laterProof(secret, c.dialed)...)
		}
	}
	// If the send queue is full, the next keepalive check tries again.
	if len(proofs) == 0 || c.out.add(&frame{kind: ping, Message: Message{Body: proofs}}, nil, nil) == nil {
		c.proven.checked.Store(secrets)
	}
}

// Unproven returns the number of connections on which the other side has not proven secret.
func (m *Mesh) Unproven(secret []byte) (n int) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for c := range m.conns {
		if !c.hasProven(secret) {
			n++
		}
	}
	return n
}
