package redis

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/quirelog/quire/internal/quota"
	"github.com/quirelog/quire/internal/transport"
	"github.com/quirelog/quire/status"
)

// Login is what a client may do.
type Login struct {
	// Tenant has its keys and channels. Meter holds it to its quotas.
	Tenant string
	Meter  quota.Meter
	// May says why the client may not read a topic, or change it.
	May func(change bool, topic string) error
	// Over ends when the client has other rights than it had, or none any more.
	Over context.Context
	// Done is called when the client has left, or has logged in again.
	Done func()
}

// loginTime is how long a client may take until it has logged in.
const loginTime = 10 * time.Second

const (
	errNoAuth    = "NOAUTH Authentication required."
	errWrongPass = "WRONGPASS invalid username-password pair or user is disabled."
)

// greet logs a client in by its certificate, if it has one.
func (c *conn) greet() error {
	if c.in.stranger = c.stranger(); !c.in.stranger {
		return nil
	}
	if _, plain := c.nc.(*transport.Plain); plain {
		return protocolError("this port speaks TLS: begin the URL with rediss://")
	}
	if secure, ok := c.nc.(*tls.Conn); ok {
		state := secure.ConnectionState()
		if names := transport.Names(&state); len(names) > 0 {
			_ = c.identify(transport.Claim{Names: names}) // or by AUTH
		}
	}
	c.late = time.AfterFunc(loginTime, func() {
		if !c.known.Load() {
			_ = transport.Cut(c.nc)
		}
	})
	return nil
}

// login is where a connection gets its identity: by a name and a token, or both as the password of the user default,
// whom clients name that were told none. It gives the error for a client that is refused, empty for none.
func (c *conn) login(user, password string) (fault string) {
	if c.s.cfg.Login == nil {
		if user == "default" {
			return ""
		}
		return errWrongPass
	}
	if user != "default" {
		password = user + "." + password
	}
	switch err := c.identify(transport.Claim{Login: password}); {
	case err == nil:
		return ""
	case status.CodeOf(err) == status.Unavailable:
		return errLoading // clients come again
	case status.CodeOf(err) == status.Quota:
		return "ERR max number of clients reached: " + err.Error()
	}
	return errWrongPass
}

func (c *conn) identify(claim transport.Claim) error {
	claim.From = c.nc.RemoteAddr().String()
	l, err := c.s.cfg.Login(claim)
	if err != nil {
		return err
	}
	transport.Welcome(c.nc)
	c.logout()
	if c.sub != nil && (l.Tenant != c.db.tenant || l.May(false, c.db.hub.topic) != nil) {
		c.endMessages()
	}
	c.enter(l.Tenant)
	c.meter = l.Meter
	c.in.stranger = false
	c.known.Store(true)
	stop := context.AfterFunc(l.Over, func() { _ = transport.Cut(c.nc) }) // the client comes again, with its rights of then
	c.may, c.leave = l.May, func() {
		stop()
		l.Done()
	}
	return nil
}

// logout forgets who the client is.
func (c *conn) logout() {
	if c.late != nil && (c.known.Load() || c.open.Err() != nil) {
		c.late.Stop() // somebody is known, or has left
	}
	if c.leave != nil {
		c.leave()
	}
	c.may, c.leave, c.meter = nil, nil, nil
	c.in.stranger = c.s.cfg.Login != nil
}

// early says whether the command may come before a login.
func (c *command) early() bool {
	switch c.name {
	case "auth", "hello", "quit", "reset":
		return true
	}
	return false
}

// stranger says whether the client has yet to say who it is.
func (c *conn) stranger() bool { return c.s.cfg.Login != nil && c.may == nil }

// permitCall returns an error unless the client has every permission on topic that the command needs.
func (c *conn) permitCall(k *call, topic string) error {
	if reveals := k.command.reveals; c.s.cfg.Login != nil && reveals != nil && reveals(k.args) {
		if err := c.permit(reads, topic); err != nil {
			return err
		}
	}
	return c.permit(k.command.does, topic)
}

// permit is where each command says what it does to which topic.
func (c *conn) permit(does action, topic string) error {
	switch {
	case c.s.cfg.Login == nil:
		return nil
	case c.may == nil:
		return status.New(status.LoginNeeded, "AUTH comes first")
	}
	err := c.may(does == writes, topic)
	if status.CodeOf(err) == status.TopicNotFound { // which is said whether it is there or not
		err = status.New(status.NotPermitted, "no right to %s this key", does)
	}
	if err != nil {
		return err
	}
	return c.prepare(topic)
}
