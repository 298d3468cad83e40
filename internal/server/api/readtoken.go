package api

import (
	"strings"
	"time"

	"github.com/quirelog/quire/internal/auth/readtoken"
	"github.com/quirelog/quire/status"
)

// ReadScope is the set of topics and Durable Streams that a read token may read.
type ReadScope = readtoken.Scope

// DefaultReadTokenTTL is the lifetime of a read token if the client names none.
const DefaultReadTokenTTL = readtoken.DefaultTTL

// IsReadToken reports whether the text is a read token, a short-lived read-only credential. An ordinary
// NAME.TOKEN login does not count, even if its name starts with the prefix of read tokens.
func IsReadToken(text string) bool {
	return strings.HasPrefix(text, readtoken.Prefix) && !strings.Contains(text, ".")
}

// UsesReadToken reports whether the client logged in with a read token.
func (s *Session) UsesReadToken() bool { return s.login.Scope != nil }

// ErrReadScope rejects a request that the client's read token does not cover.
var ErrReadScope = status.New(status.NotPermitted, "a read token allows only reading the records and keys of its topics, and its streams")

// RefuseReadToken records in the audit log that the client's read token does not cover a request, and returns
// ErrReadScope.
func (s *Session) RefuseReadToken(topic string) error {
	return s.login.Audit("use read token", s.who.Resolve(topic), ErrReadScope)
}

// NewReadToken returns a token that grants read access to the given topics and streams. It expires after ttl,
// or earlier with the client's own credentials. A broker without authentication returns an empty token instead
// of an error, so that the same web page works in development.
func (s *Session) NewReadToken(scope ReadScope, ttl time.Duration) (token string, expires time.Time, err error) {
	if ttl < time.Second || ttl > readtoken.MaxTTL {
		return "", expires, invalid("ttl must be between 1s and %v, got %v", readtoken.MaxTTL, ttl)
	}
	if !s.login.Authenticated() {
		return "", time.Now().Add(ttl), nil
	}
	for i, topic := range scope.Topics {
		scope.Topics[i] = s.shortName(topic)
	}
	return s.login.NewReadToken(scope, ttl)
}
