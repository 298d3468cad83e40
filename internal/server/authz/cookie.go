package authz

import (
	"time"

	"github.com/quirelog/quire/internal/auth/readtoken"
	"github.com/quirelog/quire/status"
)

// A login cookie stands in for the credentials that it was created with. It is signed instead of stored, so
// every node accepts it. It contains the ID of the token that the user logged in with, so it stops working when
// that token is revoked.

const (
	cookiePurpose = "quire login cookie"
)

// CookieName returns the name of the login cookie, or "" if the cluster has no certificate authority yet. Browsers
// ignore ports when they store cookies, so the name identifies the cluster.
func (g *Guard) CookieName() string {
	authority := g.acl.Load().authorities.Current
	if authority == nil {
		return ""
	}
	return "__Host-quire-" + authority.Pin()[:12]
}

// NewCookie returns the value of a login cookie for the session, and audits the login. The cookie expires after
// readtoken.CookieTTL, or earlier with the session's own credentials.
func (s *Session) NewCookie() (value string, expires time.Time, err error) {
	defer func() { err = s.Audit("log in to console", "", err) }()
	if s.Scope != nil || s.byCookie {
		return "", expires, status.New(status.NotPermitted, "logging in requires a token of the identity, not a read token or a cookie")
	}
	key, err := s.guard.acl.Load().signingKey(cookiePurpose)
	if err != nil {
		return "", expires, err
	}
	claims := s.claims(readtoken.CookieTTL)
	return readtoken.SignCookie(&claims, key), time.UnixMilli(claims.ExpiresMs), nil
}

// useCookie authenticates a session with a login cookie. It sets the session's identity and the token from
// which the cookie was created, and returns the cookie's expiry.
func (s *Session) useCookie(value string) (time.Time, error) {
	b := s.guard.acl.Load()
	var claims *readtoken.Claims
	err := s.verifySigned(b, cookiePurpose, func(key []byte) (err error) {
		claims, err = readtoken.VerifyCookie(value, key, s.guard.clock())
		return err
	})
	if err != nil {
		return time.Time{}, err
	}
	if s.byCookie = true; !s.adopt(claims, b) {
		return time.Time{}, readtoken.ErrInvalidCookie
	}
	return time.UnixMilli(claims.ExpiresMs), nil
}

// Method returns how the client logged in: "token", "external", "cookie" or "none".
func (s *Session) Method() string {
	switch {
	case !s.Authenticated():
		return "none"
	case s.byCookie:
		return "cookie"
	case s.token == nil:
		return "external"
	}
	return "token"
}

// Expires returns when the client's credentials expire, or zero for never.
func (s *Session) Expires() time.Time { return s.expires }
