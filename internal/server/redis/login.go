package redis

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// loginTimeout is how long a connection may remain unauthenticated, when it is new or after RESET.
const loginTimeout = 10 * time.Second

const (
	errNoAuth    = "NOAUTH Authentication required."
	errWrongPass = "WRONGPASS invalid username-password pair or user is disabled."
)

// startAuth authenticates a new connection by its TLS client certificate, if it has one, and starts the login
// timer. It rejects a plaintext connection to a TLS port, and needs no credentials if authentication is
// disabled.
func (c *conn) startAuth() error {
	defer c.publishState()
	if c.in.unauthenticated = true; !c.s.cfg.Service.RequiresLogin() {
		return c.identify(tlsconf.Credentials{})
	}
	if _, plain := c.nc.(*tlsconf.Plain); plain {
		return protocolError("this port requires TLS: use a rediss:// URL")
	}
	if secure, ok := c.nc.(*tls.Conn); ok {
		state := secure.ConnectionState()
		if names := tlsconf.Names(&state); len(names) > 0 {
			_ = c.identify(tlsconf.Credentials{Names: names}) // on failure the client can still use AUTH
		}
	}
	c.loginTimer = time.AfterFunc(loginTimeout, func() {
		if !c.authenticated.Load() {
			c.kill()
		}
	})
	return nil
}

// login authenticates the connection with a name and a token. Clients that are configured without a user name
// send the user "default", in which case the password has the form name.token. login returns the error reply,
// or "" on success.
func (k *call) login(user, password string) (fault string) {
	c := k.conn
	if !c.s.cfg.Service.RequiresLogin() {
		if user == "default" {
			return ""
		}
		return errWrongPass
	}
	if !c.unauthenticated() {
		c.finishBefore(k) // earlier commands are charged to the session that may end here
	}
	if user != "default" {
		password = user + "." + password
	}
	switch err := c.identify(tlsconf.Credentials{Login: password}); {
	case err == nil:
		return ""
	case status.CodeOf(err) == status.Unavailable:
		return errLoading // clients retry after LOADING
	case status.CodeOf(err) == status.Quota:
		return "ERR max number of clients reached: " + err.Error()
	}
	return errWrongPass
}

func (c *conn) identify(claim tlsconf.Credentials) error {
	claim.From = c.nc.RemoteAddr().String()
	session, err := c.client.Login(claim)
	if err != nil {
		return err
	}
	tlsconf.MarkAuthenticated(c.nc)
	if c.session != nil && session.Tenant() != c.db.tenant {
		c.txn.loseWatches(&c.memory)
	}
	c.closeSession()
	c.session, c.redis, c.user = session, session.Redis(c.s.store, c.finishEarlier), session.Name()
	if c.sub != nil && (session.Tenant() != c.db.tenant || session.Authorize(api.MayRead, c.redis.Topics.Messages) != nil) {
		c.unsubscribeAll()
	}
	c.selectTenant(session.Tenant())
	c.in.unauthenticated = false
	if !c.authenticated.Swap(true) {
		c.db.stats.countConnection()
	}
	c.stopWatching = context.AfterFunc(session.Over(), c.kill) // the client reconnects and gets its new permissions
	return nil
}

// logout ends the client's session and drops its permissions.
func (c *conn) logout() {
	c.txn.end(&c.memory)
	c.closeSession()
}

// closeSession is like logout, but keeps the watched keys, because a client may renew its token at any time.
func (c *conn) closeSession() {
	if c.loginTimer != nil && (c.authenticated.Load() || c.open.Err() != nil) {
		c.loginTimer.Stop() // the client has authenticated or disconnected
	}
	if c.session != nil {
		c.stopWatching()
		c.session.Close()
	}
	c.session, c.redis, c.in.unauthenticated = nil, nil, true
}

// allowedBeforeAuth reports whether an unauthenticated client may run the command.
func (c *command) allowedBeforeAuth() bool {
	switch c.name {
	case "auth", "hello", "quit", "reset":
		return true
	}
	return false
}

// unauthenticated reports whether authentication is required and the client has not completed it.
func (c *conn) unauthenticated() bool { return c.session == nil }
