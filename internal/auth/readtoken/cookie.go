package readtoken

import (
	"time"

	"github.com/quirelog/quire/status"
)

// CookieTTL is the longest lifetime of a login cookie.
const CookieTTL = 12 * time.Hour

// ErrInvalidCookie is the error for a login cookie that is malformed, forged, expired or revoked.
var ErrInvalidCookie = status.New(status.LoginNeeded, "the session has expired, or its token was revoked: log in again")

// SignCookie returns the value of a login cookie. A cookie has no scope and grants all permissions of its identity, so
// key must differ from the key of read tokens.
func SignCookie(c *Claims, key []byte) string { return seal(c, key) }

// VerifyCookie is like Verify for a login cookie.
func VerifyCookie(value string, key []byte, now time.Time) (*Claims, error) {
	if c := unseal(value, key, now); c != nil {
		return c, nil
	}
	return nil, ErrInvalidCookie
}
