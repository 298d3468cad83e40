package authz

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/auth/readtoken"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/durablestream"
	"github.com/quirelog/quire/status"
)

// A read token acts as the identity that created it and is tied to the token that the identity logged in with,
// its parent. A read token's session therefore ends whenever a session of the parent token would. Its
// permissions are computed at each login: the token's scope, minus anything that the identity can no longer
// read.

const readTokenPurpose = "quire read token"

// claims returns the signed contents of a new read token or login cookie: the session's identity and the token
// that it logged in with. They expire after ttl, or earlier with the session's credentials.
func (s *Session) claims(ttl time.Duration) readtoken.Claims {
	claims := readtoken.Claims{Identity: s.name, ExpiresMs: earliest(s.guard.clock().Add(ttl), s.expires).UnixMilli()}
	if s.token != nil {
		claims.Parent = s.token.ID()
	}
	return claims
}

// adopt sets the session's identity from the verified claims of a read token or login cookie, and links the
// session to the token from which those were created. It reports false if that token has been revoked.
func (s *Session) adopt(claims *readtoken.Claims, b *aclSnapshot) bool {
	if s.name = claims.Identity; claims.Parent == "" {
		return true
	}
	if e := b.entries.get(identityPrefix + s.name); e != nil {
		for _, t := range e.identity.Tokens {
			if t.Hash.ID() == claims.Parent {
				s.token = &t.Hash
				return true
			}
		}
	}
	return false
}

// NewReadToken returns a token that grants read access to scope for ttl, or until the session's own credentials
// expire.
func (s *Session) NewReadToken(scope readtoken.Scope, ttl time.Duration) (token string, expires time.Time, err error) {
	g, who := s.guard, s.principal
	if s.Scope != nil {
		return "", expires, status.New(status.NotPermitted, "a read token cannot create another one")
	}
	reader := restrict(who, &scope)
	for _, topic := range topicsOf(&scope) {
		if _, err := catalog.ParseName(topic); err != nil {
			return "", expires, err
		}
		if err := s.Authorize(acl.Read, topic); err != nil {
			return "", expires, err
		}
		if !reader.Allows(acl.Read, topic) {
			return "", expires, status.New(status.InvalidArgument, "a read token is limited to tenant %s, but topic %q belongs to another tenant", who.Tenant, topic)
		}
	}
	claims := s.claims(ttl)
	claims.Scope, expires = scope, time.UnixMilli(claims.ExpiresMs)
	key, err := g.acl.Load().signingKey(readTokenPurpose)
	if err != nil {
		return "", expires, err
	}
	token, err = readtoken.Sign(&claims, key)
	return token, expires, err
}

// useReadToken authenticates a session with a read token. It sets the session's identity, the token from which
// the read token was created, and what it may read. It returns the read token's expiry.
func (s *Session) useReadToken(token string) (time.Time, error) {
	b := s.guard.acl.Load()
	var claims *readtoken.Claims
	err := s.verifySigned(b, readTokenPurpose, func(key []byte) (err error) {
		claims, err = readtoken.Verify(token, key, s.guard.clock())
		return err
	})
	if err != nil {
		return time.Time{}, err
	}
	if s.Scope = &claims.Scope; !s.adopt(claims, b) {
		return time.Time{}, readtoken.ErrInvalid
	}
	return time.UnixMilli(claims.ExpiresMs), nil
}

// restrict returns the principal with its permissions reduced to reading the topics and streams that a read
// token covers. A nil scope restricts nothing.
func restrict(who *acl.Principal, scope *readtoken.Scope) *acl.Principal {
	if scope == nil {
		return who
	}
	return who.ReadOnly(topicsOf(scope))
}

// topicsOf returns the topics that a read token needs access to. A token for individual Durable Streams gets
// their whole topic, because reading a forked stream also reads its source. The HTTP server then limits the
// token to the named streams.
func topicsOf(scope *readtoken.Scope) []string {
	if len(scope.Streams) == 0 {
		return scope.Topics
	}
	return append(slices.Clip(scope.Topics), durablestream.Topic)
}

// earliest returns the earlier of two expiries. The zero time means never.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
