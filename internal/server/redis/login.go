package redis

import (
	"context"
	"crypto/tls"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/auth/quota"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

// Login is the session of an authenticated client.
type Login struct {
	// Name is the identity's name, which CLIENT LIST shows.
	Name string
	// Tenant owns the client's keys and channels. Meter enforces the client's quotas.
	Tenant string
	Meter  quota.Meter
	// May returns an error unless the client is authorized to read the topic or, if change is set, to write to
	// it.
	May func(change bool, topic string) error
	// Over is done when the client's permissions change or are revoked.
	Over context.Context
	// Done is called when the client disconnects, resets the connection or authenticates again.
	Done func()
}

// loginTimeout is how long a connection may remain unauthenticated, when it is new or after RESET.
const loginTimeout = 10 * time.Second

const (
	errNoAuth    = "NOAUTH Authentication required."
	errWrongPass = "WRONGPASS invalid username-password pair or user is disabled."
)

// startAuth authenticates a new connection by its TLS client certificate, if it has one, and starts the login
// timer. It rejects a plaintext connection to a TLS port, and does nothing if authentication is disabled.
func (c *conn) startAuth() error {
	defer c.publishState()
	if c.in.unauthenticated = c.unauthenticated(); !c.in.unauthenticated {
		c.db.stats.countConnection()
		return nil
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
	if c.s.cfg.Login == nil {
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
	l, err := c.s.cfg.Login(claim)
	if err != nil {
		return err
	}
	tlsconf.MarkAuthenticated(c.nc)
	c.logout()
	if c.sub != nil && (l.Tenant != c.db.tenant || l.May(false, c.db.hub.topic) != nil) {
		c.unsubscribeAll()
	}
	c.selectTenant(l.Tenant)
	c.meter, c.user = l.Meter, l.Name
	c.in.unauthenticated = false
	if !c.authenticated.Swap(true) {
		c.db.stats.countConnection()
	}
	stop := context.AfterFunc(l.Over, c.kill) // the client reconnects and gets its new permissions
	c.authorize, c.endSession = l.May, func() {
		stop()
		l.Done()
	}
	return nil
}

// logout ends the client's session and drops its permissions.
func (c *conn) logout() {
	if c.loginTimer != nil && (c.authenticated.Load() || c.open.Err() != nil) {
		c.loginTimer.Stop() // the client has authenticated or disconnected
	}
	if c.endSession != nil {
		c.endSession()
	}
	c.authorize, c.endSession, c.meter = nil, nil, nil
	c.in.unauthenticated = c.s.cfg.Login != nil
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
func (c *conn) unauthenticated() bool { return c.s.cfg.Login != nil && c.authorize == nil }

// isAuthorized reports whether the client may perform the action on all the topics. Unlike permit, it creates none.
func (c *conn) isAuthorized(does action, topics ...string) bool {
	return c.s.cfg.Login == nil || !slices.ContainsFunc(topics, func(topic string) bool {
		return c.authorize(does == writes, topic) != nil
	})
}

// permitCall returns an error unless the client has every permission on topic that the command needs.
func (c *conn) permitCall(k *call, topic string) error {
	if reveals := k.command.reveals; c.s.cfg.Login != nil && reveals != nil && reveals(k.args) {
		if err := c.permit(reads, topic); err != nil {
			return err
		}
	}
	return c.permit(k.command.access, topic)
}

// permit returns an error unless the client is authorized to perform the action on topic. Every command that
// accesses a topic calls it. On success it also creates the tenant's topics if necessary.
func (c *conn) permit(does action, topic string) error {
	switch {
	case c.s.cfg.Login == nil:
		return nil
	case c.authorize == nil:
		return status.New(status.LoginNeeded, "authentication required: send AUTH first")
	}
	err := c.authorize(does == writes, topic)
	if status.CodeOf(err) == status.TopicNotFound { // a client without permission gets this code even if the topic exists
		err = status.New(status.NotPermitted, "no permission to %s this key", does)
	}
	if err != nil {
		return err
	}
	return c.prepare(topic)
}
