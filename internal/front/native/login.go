package native

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/quirelog/quire/internal/quota"
	"github.com/quirelog/quire/internal/transport"
	"github.com/quirelog/quire/status"
)

// Login is what a client may use.
type Login struct {
	// Broker does for the client what that has a right to.
	Broker Broker
	// Meter holds it to its quotas.
	Meter quota.Meter
	// Over ends when the client has other rights than it had, or none any more.
	Over context.Context
	// Done is called when the client is gone.
	Done func()
}

// rightsTime is how long a client has for what is under way when its rights have changed.
const rightsTime = 500 * time.Millisecond

// errRights has a client connect again, which then has the rights of now, or hears that it has none.
var errRights = status.New(status.Unavailable, "the client's rights have changed")

// errPlain is told to a client that should speak TLS.
var errPlain = status.New(status.LoginNeeded, "this broker speaks TLS, and wants to know who you are")

// login finds out what the client may use.
func (c *conn) login(login string) error {
	if _, plain := c.nc.(*transport.Plain); plain {
		return errPlain
	}
	if c.srv.cfg.Login == nil {
		return nil
	}
	claim := transport.Claim{Login: login, From: c.nc.RemoteAddr().String()}
	if secure, ok := c.nc.(*tls.Conn); ok {
		state := secure.ConnectionState()
		claim.Names = transport.Names(&state)
	}
	l, err := c.srv.cfg.Login(claim)
	if err != nil {
		return err
	}
	transport.Welcome(c.nc)
	c.broker, c.meter = l.Broker, l.Meter
	cut := context.AfterFunc(l.Over, func() {
		c.stop(errRights)
		select {
		case <-time.After(rightsTime):
			c.kill(errRights)
		case <-c.cut.Done():
		}
	})
	context.AfterFunc(c.cut, func() {
		cut()
		l.Done()
	})
	return nil
}
