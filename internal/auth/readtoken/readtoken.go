// Package readtoken encodes short-lived tokens that allow only reading. They exist for clients that cannot send a
// header, such as a browser's EventSource, and are the only credentials accepted in a URL.
//
// A token carries its claims and an HMAC of them, so nothing is stored and every node can verify it. The console's
// login cookie has the same encoding. The package is pure. FORMAT.md describes the encoding.
package readtoken

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/status"
)

// Prefix begins every read token, so that secret scanners and log filters can find it.
const Prefix = "quire_read_"

const (
	// DefaultTTL is the lifetime of a token if the request names none.
	DefaultTTL = 10 * time.Minute
	// MaxTTL is the longest lifetime of a token.
	MaxTTL = time.Hour
	// MaxNames limits the combined number of topics and streams that one token may name.
	MaxNames = 32
	// MaxBytes limits the length of a token, which has to fit into a URL.
	MaxBytes = 4 << 10

	version = 1
)

// Scope is the set of topics and Durable Streams that a token may read.
type Scope struct {
	Topics  []string `json:"topics,omitempty"`
	Streams []string `json:"streams,omitempty"`
}

// Allows reports whether the scope includes a topic or, if stream is not empty, that stream of the topic.
func (s *Scope) Allows(topic, stream string) bool {
	return slices.Contains(s.Topics, topic) || stream != "" && slices.Contains(s.Streams, stream)
}

// Claims are the contents of a token. They are signed, not encrypted.
type Claims struct {
	// Identity is the name of the identity that created the token.
	Identity string `json:"sub"`
	// Parent is the ID of the token that the identity logged in with. It is empty for an external identity.
	Parent string `json:"parent,omitempty"`
	// ExpiresMs is the expiry in milliseconds of Unix time.
	ExpiresMs int64 `json:"exp"`
	Scope
}

var encoding = base64.RawURLEncoding.Strict()

// Sign returns the token for the claims.
func Sign(c *Claims, key []byte) (string, error) {
	if n := len(c.Topics) + len(c.Streams); n == 0 || n > MaxNames {
		return "", status.New(status.InvalidArgument, "a read token must name between 1 and %d topics or streams, got %d", MaxNames, n)
	}
	token := Prefix + seal(c, key)
	if len(token) > MaxBytes {
		return "", status.New(status.InvalidArgument, "the read token would have %d bytes, and the limit is %d: name fewer topics or streams", len(token), MaxBytes)
	}
	return token, nil
}

// ErrInvalid is the error for a token that is malformed, forged, expired or revoked.
var ErrInvalid = status.New(status.LoginNeeded, "the read token is not valid, has expired or was revoked: create a new one")

// Verify returns the claims of a token that was signed with key and has not expired. The caller must check that the
// identity and the parent token are still valid.
func Verify(token string, key []byte, now time.Time) (*Claims, error) {
	text, ok := strings.CutPrefix(token, Prefix)
	if c := unseal(text, key, now); ok && c != nil {
		return c, nil
	}
	return nil, ErrInvalid
}

// seal encodes and signs the claims.
func seal(c *Claims, key []byte) string {
	claims, _ := json.Marshal(c) // strings and numbers always encode
	body := append([]byte{version}, claims...)
	return encoding.EncodeToString(append(body, mac(key, body)...))
}

// unseal verifies a signed token and returns its claims, or nil if the token is malformed, forged or expired.
func unseal(text string, key []byte, now time.Time) *Claims {
	if len(text) > MaxBytes-len(Prefix) || len(key) == 0 {
		return nil
	}
	b, err := encoding.DecodeString(text)
	if err != nil || len(b) <= sha256.Size {
		return nil
	}
	body, sum := b[:len(b)-sha256.Size], b[len(b)-sha256.Size:]
	var c Claims
	if !hmac.Equal(sum, mac(key, body)) || body[0] != version || json.Unmarshal(body[1:], &c) != nil || now.UnixMilli() >= c.ExpiresMs {
		return nil
	}
	return &c
}

func mac(key, body []byte) []byte {
	h := hmac.New(sha256.New, key)
	h.Write(body)
	return h.Sum(nil)
}
