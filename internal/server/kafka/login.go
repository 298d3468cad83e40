package kafka

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

const (
	// loginTimeout is how long a connection may remain unauthenticated.
	loginTimeout = 10 * time.Second
	// permissionGrace is how long requests in flight may continue after the client's permissions change.
	permissionGrace = 500 * time.Millisecond
)

// login is the authentication state of a connection.
type login struct {
	conn *conn
	// session is nil until the client has logged in.
	session *api.Session
	fetcher fetcher
	sasl    saslState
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
		l.certificateErr = l.identify(tlsconf.Credentials{Names: names}, "") // the client can still use SASL
	}
	return l
}

// identify replaces the session. authorizeAs, if not empty, is the identity that the client expects. After a failure there is no session.
func (l *login) identify(claim tlsconf.Credentials, authorizeAs string) error {
	c := l.conn
	if l.session != nil { // first, so that a renewal does not count twice in the quota of connections
		l.close()
		l.timeout.Reset(loginTimeout)
	}
	claim.From = c.nc.RemoteAddr().String()
	session, err := c.client.Login(claim)
	if err != nil {
		return err
	}
	if name := session.Name(); name != "" && (authorizeAs != "" && name != authorizeAs || l.sasl.completed && name != l.sasl.user) {
		session.Close()
		return status.New(status.Unauthorized, "the credentials belong to %s, but the connection is for another identity", name)
	}
	tlsconf.MarkAuthenticated(c.nc)
	l.timeout.Stop()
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
		l.session = nil
	}
}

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
	return newError(kerr.SaslAuthenticationFailed, "this port requires a login: use SASL or a client certificate")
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
