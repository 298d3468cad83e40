package native

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// permissionGrace is how long requests in flight may continue after the client's permissions change.
const permissionGrace = 500 * time.Millisecond

// errPlain is returned to a plaintext client on a listener that requires TLS.
var errPlain = status.New(status.LoginNeeded, "this broker requires TLS and authentication")

// login authenticates the client and installs its session. It arranges for the connection to close
// when the client's permissions change or an administrator closes it.
func (c *conn) login(hello *quirev1.HelloRequest) error {
	if _, plain := c.nc.(*tlsconf.Plain); plain {
		return errPlain
	}
	claim := tlsconf.Credentials{Login: hello.Login, From: c.nc.RemoteAddr().String()}
	if secure, ok := c.nc.(*tls.Conn); ok {
		state := secure.ConnectionState()
		claim.Names = tlsconf.Names(&state)
	}
	ended, end := context.WithCancelCause(context.Background())
	client := c.srv.service.Connect(api.ConnectionInfo{Protocol: api.Native, Address: claim.From, Close: func() { end(api.ErrClosedByAdmin) }})
	client.SetSoftware(hello.Client, hello.Library)
	session, err := client.Login(claim)
	if err != nil {
		client.Disconnect()
		return err
	}
	tlsconf.MarkAuthenticated(c.nc)
	c.session = session
	unwatch := context.AfterFunc(session.Over(), func() { end(api.ErrSessionOver) })
	cut := context.AfterFunc(ended, func() {
		c.stop(context.Cause(ended))
		select {
		case <-time.After(permissionGrace):
			c.abort(context.Cause(ended))
		case <-c.aborted.Done():
		}
	})
	context.AfterFunc(c.aborted, func() {
		cut()
		unwatch()
		session.Close()
		client.Disconnect()
	})
	return nil
}
