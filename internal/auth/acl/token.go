package acl

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base32"
	"encoding/binary"
	"encoding/hex"
	"hash/crc32"
	"regexp"
	"strings"

	"github.com/quirelog/quire/internal/base/sentinel"
	"github.com/quirelog/quire/status"
)

// tokenPrefix starts every token, so that secret scanners can recognize it.
const tokenPrefix = "quire_"

const (
	secretSize = 32
	tokenSize  = len(tokenPrefix) + 58
	// maxCredential limits the input that is parsed for an unauthenticated client.
	maxCredential = 3*MaxName + 1 + tokenSize
)

var tokenEncoding = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// NewToken encodes 32 random bytes as a token. A checksum follows the bytes, so that a truncated token can be
// distinguished from an unknown one.
func NewToken(random [secretSize]byte) string {
	return tokenPrefix + tokenEncoding.EncodeToString(binary.BigEndian.AppendUint32(random[:], crc32.ChecksumIEEE(random[:])))
}

// Hash is the stored form of a token. It needs no salt or slow hash function, because a token has 256 random
// bits.
type Hash [sha256.Size]byte

// HashOf returns the hash of a token.
func HashOf(token string) Hash { return sha256.Sum256([]byte(token)) }

// ID returns a short identifier of the token that is safe to display.
func (h Hash) ID() string { return hex.EncodeToString(h[:4]) }

func (h Hash) equal(other Hash) bool { return subtle.ConstantTimeCompare(h[:], other[:]) == 1 }

var tokenPattern = regexp.MustCompile(tokenPrefix + "[a-z2-7]{58}")

// Redact replaces every token in text with its ID.
func Redact(text string) string {
	return tokenPattern.ReplaceAllStringFunc(text, func(token string) string { return HashOf(token).ID() })
}

// Credential joins a name and a token as clients present them, NAME.TOKEN.
func Credential(name, token string) string { return name + "." + token }

// ErrLogin is returned for both an unknown name and an invalid token, so that it does not reveal which names
// exist.
var ErrLogin = sentinel.New(status.LoginNeeded, "the name or token is unknown, or the token has expired or been revoked")

// ParseCredential splits NAME.TOKEN and verifies the token's checksum. Its errors describe only the input's
// format, so they reveal nothing about stored identities. A slash in the name may be escaped as %2F, because
// users copy credentials from URLs.
func ParseCredential(text string) (name, token string, err error) {
	if text == "" {
		return "", "", status.New(status.LoginNeeded, "authentication required")
	}
	i := strings.LastIndexByte(text, '.')
	if len(text) > maxCredential || i < 0 || !strings.HasPrefix(text[i+1:], tokenPrefix) {
		return "", "", status.New(status.LoginNeeded, "malformed credentials: expected NAME.TOKEN, as printed by `quire access create`")
	}
	name, token = strings.ReplaceAll(text[:i], "%2F", "/"), text[i+1:]
	b, err := tokenEncoding.DecodeString(token[len(tokenPrefix):])
	if err != nil || len(b) != secretSize+4 || binary.BigEndian.Uint32(b[secretSize:]) != crc32.ChecksumIEEE(b[:secretSize]) {
		return "", "", status.New(status.LoginNeeded, "the token is damaged or truncated: got %d characters, expected %d", len(token), tokenSize)
	}
	return name, token, nil
}
