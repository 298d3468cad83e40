package native

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/quirelog/quire/internal/auth/quota"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

// Login is the session of an authenticated client.
type Login struct {
	// Broker enforces the client's permissions.
	Broker Broker
	// Meter enforces the client's quotas.
	Meter quota.Meter
	// Over is canceled when the client's permissions change or are revoked.
	Over context.Context
	// Done is called when the connection ends.
	Done func()
}

// permissionGrace is how long requests in flight may continue after the client's permissions change.
const permissionGrace = 500 * time.Millisecond

// errPermissionsChanged makes the client reconnect and authenticate again.
var errPermissionsChanged = status.New(status.Unavailable, "the client's permissions have changed")

// errPlain is returned to a plaintext client on a listener that requires TLS.
var errPlain = status.New(status.LoginNeeded, "this broker requires TLS and authentication")

// login authenticates the client and installs its view of the broker. It arranges for the connection to close
// when the client's permissions change.
func (c *conn) login(login string) error {
	if _, plain := c.nc.(*tlsconf.Plain); plain {
		return errPlain
	}
	if c.srv.cfg.Login == nil {
		return nil
	}
	claim := tlsconf.Credentials{Login: login, From: c.nc.RemoteAddr().String()}
	if secure, ok := c.nc.(*tls.Conn); ok {
		state := secure.ConnectionState()
		claim.Names = tlsconf.Names(&state)
	}
	l, err := c.srv.cfg.Login(claim)
	if err != nil {
		return err
	}
	tlsconf.MarkAuthenticated(c.nc)
	c.broker, c.meter = l.Broker, l.Meter
	cut := context.AfterFunc(l.Over, func() {
		c.stop(errPermissionsChanged)
		select {
		case <-time.After(permissionGrace):
			c.abort(errPermissionsChanged)
		case <-c.aborted.Done():
		}
	})
	context.AfterFunc(c.aborted, func() {
		cut()
		l.Done()
	})
	return nil
}
