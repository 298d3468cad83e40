package kafka

import (
	"errors"
	"strings"

	"github.com/quirelog/quire/internal/network/scram"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

const (
	plainMechanism    = "PLAIN"
	scram256Mechanism = "SCRAM-SHA-256"
	scram512Mechanism = "SCRAM-SHA-512"
	bearerMechanism   = "OAUTHBEARER"
)

// mechanisms lists the SASL mechanisms on offer. A broker without authentication accepts any credentials, which SCRAM does not
// allow: the server must prove that it knows them.
func (s *Server) mechanisms() []string {
	if s.cfg.Service.RequiresLogin() && s.cfg.Service.SupportsSCRAM() {
		return []string{plainMechanism, scram256Mechanism, scram512Mechanism, bearerMechanism}
	}
	return []string{plainMechanism, bearerMechanism}
}

func (l *login) firstStep(mechanism string) saslStep {
	switch mechanism {
	case scram256Mechanism:
		return l.scramChallenge(scram.SHA256)
	case scram512Mechanism:
		return l.scramChallenge(scram.SHA512)
	case bearerMechanism:
		return l.bearer
	}
	return l.plain
}

// withHint adds advice to an error about invalid credentials.
func withHint(err error, hint string) error {
	if e, ok := errors.AsType[*status.Error](err); ok && e.Code == status.LoginNeeded {
		hinted := *e
		hinted.Message += "; " + hint
		return &hinted
	}
	return err
}

// plain checks the message of the PLAIN mechanism (RFC 4616). The user is an identity and the password its token.
// With the user "default", the password is a whole login, such as the token of an identity provider.
func (l *login) plain(message string) (string, saslStep, error) {
	parts := strings.SplitN(message, "\x00", 4)
	if len(parts) != 3 || parts[0] != "" && parts[0] != parts[1] {
		return "", nil, status.New(status.Unauthorized, "a SASL/PLAIN message must have a user and a password, and no other authorization identity")
	}
	user, password := parts[1], parts[2]
	if user == "default" {
		return "", nil, l.identify(tlsconf.Credentials{Login: password}, "")
	}
	// The password may repeat the name, because that is how `quire access create` prints it.
	err := l.identify(tlsconf.Credentials{Login: user + "." + strings.TrimPrefix(password, user+".")}, "")
	return "", nil, withHint(err, "with SASL, the user is the identity's name and the password its token")
}

func (l *login) scramChallenge(m scram.Mechanism) saslStep {
	return func(first string) (string, saslStep, error) {
		exchange, err := m.Start(first)
		if err != nil {
			return "", nil, err
		}
		return exchange.Challenge, l.scramProof(exchange), nil
	}
}

func (l *login) scramProof(exchange *scram.Exchange) saslStep {
	return func(final string) (string, saslStep, error) {
		proof := exchange.Finish(final)
		if err := l.identify(tlsconf.Credentials{Proof: proof}, ""); err != nil {
			return "", nil, withHint(err, "with SCRAM, the password is only the part of the token from quire_ on, "+
				"and a token from an earlier release must first log in once in another way")
		}
		return proof.Signature, nil, nil
	}
}

// bearer checks the message of OAUTHBEARER (RFC 7628). As over HTTP, the token is an identity provider's or NAME.TOKEN. An invalid
// one gets a challenge with the error, and the exchange fails once the client has acknowledged that.
func (l *login) bearer(message string) (string, saslStep, error) {
	token, authorizeAs, ok := parseBearer(message)
	if !ok {
		return "", nil, status.New(status.Unauthorized, "an OAUTHBEARER message must have auth=Bearer and a token, and no channel binding")
	}
	err := l.identify(tlsconf.Credentials{Login: token}, authorizeAs)
	if status.CodeOf(err) != status.LoginNeeded {
		return "", nil, err
	}
	return `{"status":"invalid_token"}`, func(string) (string, saslStep, error) {
		return "", nil, withHint(err, "OAUTHBEARER needs a token of the brokers' oidc-issuer for an external identity")
	}, nil
}

// parseBearer returns the token and the optional authorization identity of a message. Like Kafka, it ignores unknown extensions.
func parseBearer(message string) (token, authorizeAs string, ok bool) {
	header, pairs, _ := strings.Cut(message, ",\x01")
	binding, identity, ok := strings.Cut(header, ",")
	authorizeAs, named := strings.CutPrefix(identity, "a=")
	if !ok || binding != "n" && binding != "y" || !named && identity != "" || !strings.HasSuffix(pairs, "\x01\x01") {
		return "", "", false
	}
	for pair := range strings.SplitSeq(pairs, "\x01") {
		if value, found := strings.CutPrefix(pair, "auth="); found {
			scheme, token, _ := strings.Cut(value, " ")
			return strings.TrimSpace(token), authorizeAs, strings.EqualFold(scheme, "Bearer")
		}
	}
	return "", "", false
}
