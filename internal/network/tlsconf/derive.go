package tlsconf

import (
	"crypto/hkdf"
	"crypto/sha256"
)

// DeriveKey returns a 256-bit key for a purpose. All nodes of a cluster derive the same key, and it reveals nothing
// about the authority's private key.
func (a *Authority) DeriveKey(purpose string) ([]byte, error) {
	secret, err := a.key.Bytes()
	if err != nil {
		return nil, err
	}
	return hkdf.Key(sha256.New, secret, nil, purpose, sha256.Size)
}
