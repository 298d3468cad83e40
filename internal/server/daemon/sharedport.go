package daemon

import (
	"net"

	"github.com/quirelog/quire/internal/network/tlsconf"
)

// A credential URL names only native ports, and behind port mappings a broker cannot know at which address a client
// reaches its HTTP port. A broker with TLS and an HTTP server therefore serves the HTTP API on its native port too.

// sharesNativePort reports whether the native port serves the HTTP API.
func (d *daemon) sharesNativePort() bool {
	return d.authRequired && d.http != nil && !d.cfg.SeparateHTTPPort
}

// withNativeTLS is withTLS for the native port.
func (d *daemon) withNativeTLS(ln net.Listener) net.Listener {
	if !d.sharesNativePort() {
		return d.withTLS(ln)
	}
	return tlsconf.Listen(ln, tlsconf.AcceptHTTP(d.certs.Config()), d.guard.Throttle(), d.connections/2)
}

// serveNativePort starts the servers of the native port.
func (d *daemon) serveNativePort() {
	ln := d.nativeListener
	if d.sharesNativePort() {
		var api net.Listener
		ln, api = tlsconf.SplitHTTP(ln)
		d.run("http on the native port", func() error { return d.http.ServeAPI(api) })
	}
	d.run("native", func() error { return d.native.Serve(ln) })
}
