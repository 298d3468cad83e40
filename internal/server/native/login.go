package native

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// permissionGrace is how long requests in flight may continue after the client's permissions change.
const permissionGrace = 500 * time.Millisecond

// errPlain is returned to a plaintext client on a listener that requires TLS.
var errPlain = status.New(status.LoginNeeded, "this broker requires TLS and authentication")

// login authenticates the client and installs its session. It arranges for the connection to close
// when the client's permissions change.
func (c *conn) login(login string) error {
	if _, plain := c.nc.(*tlsconf.Plain); plain {
		return errPlain
	}
	claim := tlsconf.Credentials{Login: login, From: c.nc.RemoteAddr().String()}
	if secure, ok := c.nc.(*tls.Conn); ok {
		state := secure.ConnectionState()
		claim.Names = tlsconf.Names(&state)
	}
	session, err := c.srv.service.Login(claim)
	if err != nil {
		return err
	}
	tlsconf.MarkAuthenticated(c.nc)
	c.session = session
	cut := context.AfterFunc(session.Over(), func() {
		c.stop(api.ErrSessionOver)
		select {
		case <-time.After(permissionGrace):
			c.abort(api.ErrSessionOver)
		case <-c.aborted.Done():
		}
	})
	context.AfterFunc(c.aborted, func() {
		cut()
		session.Close()
	})
	return nil
}
