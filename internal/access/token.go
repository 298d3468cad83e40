package access

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base32"
	"encoding/binary"
	"encoding/hex"
	"hash/crc32"
	"regexp"
	"strings"

	"github.com/quirelog/quire/status"
)

// tokenPrefix begins each token, so that programs which look for secrets in files find it.
const tokenPrefix = "quire_"

const (
	secretSize = 32
	tokenSize  = len(tokenPrefix) + 58
	// maxCredential bounds what is looked at before anybody has logged in.
	maxCredential = 3*MaxName + 1 + tokenSize
)

var letters = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// NewToken is the token of 32 random bytes: the prefix, and behind the bytes their checksum, so that one that
// was cut short is told from one that is not known.
func NewToken(random [secretSize]byte) string {
	return tokenPrefix + letters.EncodeToString(binary.BigEndian.AppendUint32(random[:], crc32.ChecksumIEEE(random[:])))
}

// Hash is what is stored of a token. It needs no salt and no slow function: nobody guesses 256 random bits.
type Hash [sha256.Size]byte

// HashOf is the hash of a token.
func HashOf(token string) Hash { return sha256.Sum256([]byte(token)) }

// ID names a token to people.
func (h Hash) ID() string { return hex.EncodeToString(h[:4]) }

func (h Hash) is(other Hash) bool { return subtle.ConstantTimeCompare(h[:], other[:]) == 1 }

var anyToken = regexp.MustCompile(tokenPrefix + "[a-z2-7]{58}")

// Redact replaces the tokens in a text by their ids.
func Redact(text string) string {
	return anyToken.ReplaceAllStringFunc(text, func(token string) string { return HashOf(token).ID() })
}

// Credential joins a name and a token as clients present them, NAME.TOKEN.
func Credential(name, token string) string { return name + "." + token }

// ErrLogin is what everybody is told whose name or token is not known: not which of them.
var ErrLogin = status.New(status.LoginNeeded, "the name or the token is not known here, or has expired or been revoked")

// ParseCredential reads NAME.TOKEN. It says more than ErrLogin only of what the token itself shows. The name may be
// escaped as in a URL, from which people copy it.
func ParseCredential(text string) (name, token string, err error) {
	if text == "" {
		return "", "", status.New(status.LoginNeeded, "this broker wants to know who you are")
	}
	i := strings.LastIndexByte(text, '.')
	if len(text) > maxCredential || i < 0 || !strings.HasPrefix(text[i+1:], tokenPrefix) {
		return "", "", status.New(status.LoginNeeded, "what came as a login is none; one is NAME.TOKEN, as `quire access create` prints it")
	}
	name, token = strings.ReplaceAll(text[:i], "%2F", "/"), text[i+1:]
	b, err := letters.DecodeString(token[len(tokenPrefix):])
	if err != nil || len(b) != secretSize+4 || binary.BigEndian.Uint32(b[secretSize:]) != crc32.ChecksumIEEE(b[:secretSize]) {
		return "", "", status.New(status.LoginNeeded, "the token is damaged or was cut short: it has %d characters, and should have %d", len(token), tokenSize)
	}
	return name, token, nil
}
