package acl

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/hex"
	"errors"

	"github.com/quirelog/quire/status"
)

// BackupKeyEntry is the name of the catalog entry that holds the backup key.
const BackupKeyEntry = "backup-key"

// BackupKey encrypts and authenticates the secrets in a backup.
type BackupKey [32]byte

// Nonce is the nonce of one encryption. The caller fills it with random bytes.
type Nonce [12]byte

const (
	// minBackupSecretBytes is the shortest secret that a backup key is derived from.
	minBackupSecretBytes = 32
	// The salt is fixed because a secret must yield the same key on every machine, also after the cluster is gone. The
	// iterations only matter if an operator chooses a phrase instead of random bytes.
	backupKeySalt       = "quire backup key 1"
	backupKeyIterations = 600_000
)

// DeriveBackupKey derives a key from the operator's secret.
func DeriveBackupKey(secret string) (BackupKey, error) {
	if len(secret) < minBackupSecretBytes {
		return BackupKey{}, status.New(status.InvalidArgument, "a backup key must have at least %d bytes, got %d", minBackupSecretBytes, len(secret))
	}
	key, err := pbkdf2.Key(sha256.New, secret, []byte(backupKeySalt), backupKeyIterations, len(BackupKey{}))
	if err != nil {
		return BackupKey{}, err
	}
	return BackupKey(key), nil
}

// ParseBackupKey converts the raw bytes of an already derived key to a BackupKey.
func ParseBackupKey(b []byte) (BackupKey, error) {
	if len(b) != len(BackupKey{}) {
		return BackupKey{}, status.New(status.InvalidArgument, "a derived backup key must have %d bytes, got %d", len(BackupKey{}), len(b))
	}
	return BackupKey(b), nil
}

// ID returns a short public name for the key.
func (k *BackupKey) ID() string { return hex.EncodeToString(k.subkey("id")[:8]) }

func (k *BackupKey) subkey(purpose string) []byte {
	mac := hmac.New(sha256.New, k[:])
	mac.Write([]byte(purpose))
	return mac.Sum(nil)
}

func (k *BackupKey) aead() (cipher.AEAD, error) {
	block, err := aes.NewCipher(k.subkey("encrypt"))
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

// encrypt encrypts data with the backup key, and returns the nonce followed by the ciphertext.
func (k *BackupKey) encrypt(nonce Nonce, plaintext []byte) ([]byte, error) {
	aead, err := k.aead()
	if err != nil {
		return nil, err
	}
	return aead.Seal(nonce[:], nonce[:], plaintext, nil), nil
}

func (k *BackupKey) decrypt(b []byte) ([]byte, error) {
	aead, err := k.aead()
	if err != nil {
		return nil, err
	}
	if len(b) < len(Nonce{}) {
		return nil, errors.New("the ciphertext is truncated")
	}
	return aead.Open(nil, b[:len(Nonce{})], b[len(Nonce{}):], nil)
}
