package kafka

import (
	"context"
	"crypto/tls"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

const (
	// loginTimeout is how long a connection may remain unauthenticated.
	loginTimeout = 10 * time.Second
	// permissionGrace is how long requests in flight may continue after the client's permissions change.
	permissionGrace = 500 * time.Millisecond

	plainMechanism = "PLAIN"
)

// saslStep is the message that a SASL exchange expects next.
type saslStep uint8

const (
	expectHandshake saslStep = iota
	expectAuthenticate
	// expectBareToken follows version 0 of the handshake. The token is a frame without a header.
	expectBareToken
)

// login is the authentication state of a connection.
type login struct {
	conn *conn
	// session is nil until the client has logged in.
	session *api.Session
	fetcher fetcher
	step    saslStep
	// certificateErr is the reason why the client's certificate did not log it in.
	certificateErr error
	timeout        *time.Timer
	stopWatching   func() bool
}

// startLogin logs a new connection in if it has a client certificate or needs no credentials.
func startLogin(c *conn) *login {
	l := &login{conn: c, timeout: time.AfterFunc(loginTimeout, c.kill)}
	var names []string
	if secure, ok := c.nc.(*tls.Conn); ok {
		state := secure.ConnectionState()
		names = tlsconf.Names(&state)
	}
	if len(names) > 0 || !c.srv.cfg.Service.RequiresLogin() {
		l.certificateErr = l.identify(tlsconf.Credentials{Names: names}) // the client can still use SASL
	}
	return l
}

func (l *login) identify(claim tlsconf.Credentials) error {
	c := l.conn
	claim.From = c.nc.RemoteAddr().String()
	session, err := c.client.Login(claim)
	if err != nil {
		return err
	}
	tlsconf.MarkAuthenticated(c.nc)
	l.close()
	l.session, l.fetcher = session, fetcher{api: session.Kafka().NewFetcher()}
	l.stopWatching = context.AfterFunc(session.Over(), func() { // the client reconnects and gets its new permissions
		c.drain()
		select {
		case <-time.After(permissionGrace):
			c.kill()
		case <-c.open.Done():
		}
	})
	return nil
}

// close ends the session, if there is one.
func (l *login) close() {
	if l.timeout.Stop(); l.session != nil {
		l.stopWatching()
		l.session.Close()
	}
}

func (l *login) expectsBareToken() bool { return l.step == expectBareToken }

// admit returns an error if the client may not send the request yet.
func (l *login) admit(k *call) error {
	_, plaintext := l.conn.nc.(*tlsconf.Plain)
	switch {
	case plaintext:
		return newError(kerr.SaslAuthenticationFailed, "this port requires TLS: set security.protocol to SASL_SSL")
	case l.session != nil || k.row.beforeLogin:
		return nil
	case l.certificateErr != nil:
		return loginError(l.certificateErr)
	}
	return newError(kerr.SaslAuthenticationFailed, "this port requires a login: use SASL/PLAIN or a client certificate")
}

// isPostponed reports whether a login failed for another reason than its credentials. Clients give up after an
// authentication error, so they must not get one then.
func isPostponed(err error) bool {
	return status.CodeOf(err) == status.Unavailable || status.CodeOf(err) == status.Quota
}

func loginError(err error) error {
	if isPostponed(err) {
		return status.New(status.Unavailable, "%w", err)
	}
	return newError(kerr.SaslAuthenticationFailed, "%v", err)
}

// authenticate checks a message of the PLAIN mechanism (RFC 4616). The user is an identity and the password its token.
// With the user "default", the password is a whole login, such as the token of an identity provider.
func (l *login) authenticate(message []byte) error {
	l.step = expectHandshake
	parts := strings.SplitN(string(message), "\x00", 4)
	if len(parts) != 3 || parts[0] != "" && parts[0] != parts[1] {
		return status.New(status.Unauthorized, "a SASL/PLAIN message must have a user and a password, and no other authorization identity")
	}
	user, password := parts[1], parts[2]
	if user == "default" {
		return l.identify(tlsconf.Credentials{Login: password})
	}
	// The password may repeat the name, because that is how `quire access create` prints it.
	err := l.identify(tlsconf.Credentials{Login: user + "." + strings.TrimPrefix(password, user+".")})
	if status.CodeOf(err) == status.LoginNeeded {
		return status.New(status.LoginNeeded, "%w; with SASL, the user is the identity's name and the password its token", err)
	}
	return err
}

func saslHandshake(k *call, req *kmsg.SASLHandshakeRequest, resp *kmsg.SASLHandshakeResponse) error {
	resp.SupportedMechanisms = []string{plainMechanism}
	switch {
	case req.Mechanism != plainMechanism:
		resp.ErrorCode, k.last = k.errorCode(kerr.UnsupportedSaslMechanism), true
	case req.Version == 0:
		k.conn.login.step = expectBareToken
	default:
		k.conn.login.step = expectAuthenticate
	}
	return nil
}

func saslAuthenticate(k *call, req *kmsg.SASLAuthenticateRequest, _ *kmsg.SASLAuthenticateResponse) error {
	if k.conn.login.step != expectAuthenticate {
		k.last = true
		return newError(kerr.IllegalSaslState, "SaslAuthenticate must follow SaslHandshake")
	}
	err := k.conn.login.authenticate(req.SASLAuthBytes)
	if err == nil {
		return nil
	}
	if k.last = true; isPostponed(err) {
		k.srv.warn("cannot log a kafka client in now", "client", k.clientAddress(), "error", err)
		_ = k.conn.nc.Close() // before the response, so that the client reconnects
	}
	return loginError(err)
}

// readBareToken reads the token that follows version 0 of the handshake. Success is an empty frame, and failure a closed
// connection.
func readBareToken(k *call, in *frameReader) error {
	if in.left > maxLoginFrameBytes {
		return frameSizeError(in.left, maxLoginFrameBytes)
	}
	token := in.rest()
	if in.err != nil {
		return in.err
	}
	if err := k.conn.login.authenticate(token); err != nil {
		return protocolError(err.Error())
	}
	k.run = func() kmsg.Response { return new(kmsg.SASLAuthenticateResponse) }
	return nil
}
