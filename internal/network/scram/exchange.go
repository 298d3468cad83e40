package scram

import (
	"crypto/rand"
	"strings"

	xdg "github.com/xdg-go/scram"

	"github.com/quirelog/quire/status"
)

// maxMessageBytes limits a client's message, which is hashed once for each verifier.
const maxMessageBytes = 4 << 10

// errMalformed replaces the library's errors. They quote the message, in which a confused client may have sent its token.
var errMalformed = status.New(status.Unauthorized,
	"the first SCRAM message must have a user and a nonce in at most %d bytes, and no channel binding or other authorization identity", maxMessageBytes)

// Exchange is a login whose first message has been read.
type Exchange struct {
	mechanism                Mechanism
	first, serverNonce, user string
	// Challenge is the response to the first message.
	Challenge string
}

// Start reads a client's first message.
func (m Mechanism) Start(first string) (*Exchange, error) {
	if len(first) > maxMessageBytes {
		return nil, errMalformed
	}
	e := &Exchange{mechanism: m, first: first, serverNonce: rand.Text()}
	c, challenge, err := e.replay(m.keys(""))
	if err != nil || c.AuthzID() != "" && c.AuthzID() != c.Username() {
		return nil, errMalformed
	}
	e.user, e.Challenge = unescape(c.Username()), challenge
	return e, nil
}

// unescape accepts a name that was copied from a URL.
func unescape(user string) string { return strings.ReplaceAll(user, "%2F", "/") }

// replay returns a conversation that has read the first message, and expects a proof for the given keys.
func (e *Exchange) replay(keys xdg.StoredCredentials) (c *xdg.ServerConversation, challenge string, err error) {
	server, _ := e.mechanism.hash.NewServer(func(user string) (xdg.StoredCredentials, error) { // never fails
		keys.KeyFactors = factorsOf(unescape(user))
		return keys, nil
	})
	c = server.WithNonceGenerator(func() string { return e.serverNonce }).NewConversation()
	challenge, err = c.Step(e.first)
	return c, challenge, err
}

// verify returns the server's last message if final proves the given keys, and otherwise "".
func (e *Exchange) verify(final string, keys xdg.StoredCredentials) string {
	c, _, _ := e.replay(keys) // Start has checked the message
	if signature, err := c.Step(final); err == nil && c.Valid() {
		return signature
	}
	return ""
}

// Proof is a client's final message. It implements tlsconf.Proof.
type Proof struct {
	exchange *Exchange
	final    string
	// Signature is the response, once Match has succeeded.
	Signature string
}

// Finish takes the client's final message.
func (e *Exchange) Finish(final string) *Proof { return &Proof{exchange: e, final: final} }

// User implements tlsconf.Proof.
func (p *Proof) User() string { return p.exchange.user }

// Match implements tlsconf.Proof.
func (p *Proof) Match(verifiers []string) int {
	if len(p.final) > maxMessageBytes {
		return -1
	}
	for i, verifier := range verifiers {
		keys := p.exchange.mechanism.keys(verifier)
		if p.Signature = p.exchange.verify(p.final, keys); p.Signature == "" {
			p.Signature = p.exchange.verifyRepeatedNonce(p.final, keys)
		}
		if p.Signature != "" {
			return i
		}
	}
	return -1
}
