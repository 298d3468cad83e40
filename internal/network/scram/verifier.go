// Package scram is the server side of SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802) for identities whose passwords are tokens. It
// adapts github.com/xdg-go/scram to identities with several tokens, and does no I/O.
//
// The salt depends only on the name. All tokens of an identity must share it, because the server sends it before it learns
// which token the client has. The challenge thus needs no look-up, and cannot reveal whether a name exists. A predictable salt is
// harmless, since no table covers the 256 random bits of a token.
package scram

import (
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"

	xdg "github.com/xdg-go/scram"
)

// Iterations is the lowest iteration count that clients accept. A token needs no stretching.
const Iterations = 4096

// Mechanism is a variant of SCRAM.
type Mechanism struct {
	hash xdg.HashGeneratorFcn
	// at is the position of its two keys in a decoded verifier, and size is that of each.
	at, size int
}

// The mechanisms.
var (
	SHA256 = Mechanism{xdg.SHA256, 0, sha256.Size}
	SHA512 = Mechanism{xdg.SHA512, 2 * sha256.Size, sha512.Size}
)

const verifierBytes = 2 * (sha256.Size + sha512.Size)

func factorsOf(name string) xdg.KeyFactors {
	salt := sha256.Sum256([]byte("quire scram " + name))
	return xdg.KeyFactors{Salt: string(salt[:]), Iters: Iterations}
}

// NewVerifier returns the text with which a server checks proofs of a token under both mechanisms. It is not enough to log in.
//
// The result is empty for a token above 64 bytes. HMAC replaces such a key with its SHA-256, so the token's stored hash would
// be a password.
func NewVerifier(name, token string) string {
	if len(token) > sha256.BlockSize {
		return ""
	}
	var keys []byte
	for _, m := range []Mechanism{SHA256, SHA512} {
		client, _ := m.hash.NewClientUnprepped(name, token, "") // never fails
		stored, err := client.GetStoredCredentialsWithError(factorsOf(name))
		if err != nil {
			return "" // FIPS mode has rejected the parameters
		}
		keys = append(append(keys, stored.StoredKey...), stored.ServerKey...)
	}
	return base64.StdEncoding.EncodeToString(keys)
}

// keys returns the mechanism's part of a verifier. For an invalid verifier they are zero, which is the hash of no known key.
func (m Mechanism) keys(verifier string) xdg.StoredCredentials {
	b, err := base64.StdEncoding.DecodeString(verifier)
	if err != nil || len(b) != verifierBytes {
		b = make([]byte, verifierBytes)
	}
	return xdg.StoredCredentials{StoredKey: b[m.at:][:m.size], ServerKey: b[m.at+m.size:][:m.size]}
}
