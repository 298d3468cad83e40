package authz

import (
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/network/scram"
	"github.com/quirelog/quire/internal/network/tlsconf"
)

// storedToken returns the stored form of a new token of the named identity.
func (g *Guard) storedToken(name, token string) acl.Token {
	return acl.Token{Hash: acl.HashOf(token), Verifier: scram.NewVerifier(name, token), Created: g.clock()}
}

// useProof sets the session's name, and the token that the client has proved to have. The session is then like one for which the
// token was presented. A failure checks as many verifiers whether or not the name exists.
func (s *Session) useProof(proof tlsconf.Proof) error {
	name := proof.User()
	if acl.CheckName(name) != nil {
		return acl.ErrLogin
	}
	var tokens []acl.Token
	if e := s.guard.acl.Load().entries.get(identityPrefix + name); e != nil {
		tokens = e.identity.Tokens
	}
	verifiers := make([]string, acl.MaxTokens)
	for i := range tokens {
		verifiers[i] = tokens[i].Verifier
	}
	i := proof.Match(verifiers)
	if i < 0 {
		s.name = acl.Redact(name) // for the audit log
		return acl.ErrLogin
	}
	s.name, s.token = name, new(tokens[i].Hash)
	return nil
}

// SCRAMUsers returns the sorted names of the identities that can log in with SCRAM, in the tenants that the client can see. The caller must
// check that it may manage access.
func (s *Session) SCRAMUsers() (names []string) {
	if !s.Authenticated() {
		return nil
	}
	b, now := s.guard.acl.Load(), s.guard.clock()
	usable := func(t acl.Token) bool { return t.Verifier != "" && !t.Expired(now) }
	for key := range b.entries.names() {
		if e := b.visibleEntry(s.principal, key); e != nil && slices.ContainsFunc(e.identity.Tokens, usable) {
			names = append(names, strings.TrimPrefix(key, identityPrefix))
		}
	}
	slices.Sort(names)
	return names
}
