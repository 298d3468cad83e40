package client

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/buildinfo"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/status"
)

// helloID is the request ID of the handshake.
const helloID = 1

// dialedConn is a connection that has completed the handshake.
type dialedConn struct {
	addr     string
	nc       net.Conn
	activity *activityReader
	reader   *wire.Reader
	hello    *quirev1.HelloResponse
}

// degraded reports whether the broker advises its clients to use another one.
func (g *dialedConn) degraded() bool { return g.hello.GetBrokers().GetDegraded() }

// dialBroker connects to addr and performs the handshake. node is the ID of the node that a route should reach, and empty for
// a main connection.
func dialBroker(ctx context.Context, cfg *config, addr, node string, timeout time.Duration) (*dialedConn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	nc, err := cfg.dial(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	verifyAs := addr
	if node != "" && !slices.Contains(cfg.addrs, addr) {
		// A valid certificate for the advertised name does not show that the server belongs to the user's cluster. It gets the
		// credentials only if it could also have received them at the address that the user gave.
		verifyAs = cfg.addrs[0]
	}
	if nc, err = cfg.secure(ctx, eventloop.WrapTCP(nc), verifyAs); err != nil {
		return nil, err
	}
	login := cfg.login
	if cfg.token != nil && cfg.tls != nil { // send the token only over TLS
		if login, err = cfg.token(ctx); err != nil {
			_ = nc.Close()
			return nil, fmt.Errorf("get authentication token: %w", err)
		}
	}
	// A net.Conn takes no context, so close it to abort the handshake.
	stop := context.AfterFunc(ctx, func() { _ = nc.Close() })
	ear := &activityReader{Reader: nc}
	r := wire.NewReader(ear, wire.MaxHandshakeFrame)
	hello, err := handshake(nc, r, &quirev1.HelloRequest{
		MinVersion: wire.Version, MaxVersion: wire.Version, Client: cfg.name, Notices: true, Login: login, Library: library(),
		Routes: !cfg.noRouting, RouteTo: node,
	})
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		_ = nc.Close()
		if ctx.Err() != nil {
			return nil, fmt.Errorf("%s accepted the connection but did not complete the handshake within %v",
				addr, timeout)
		}
		return nil, err
	}
	r.SetLimit(wire.MaxFrame)
	return &dialedConn{addr, nc, ear, r, hello}, nil
}

// library returns the name and version of this package, which brokers show in their list of clients.
var library = sync.OnceValue(func() string { return "quire-go/" + buildinfo.Version() })

func handshake(nc net.Conn, r *wire.Reader, m *quirev1.HelloRequest) (*quirev1.HelloResponse, error) {
	b, err := wire.AppendFrame([]byte(wire.Preface), wire.TypeHelloRequest, helloID, m, 0)
	if err != nil {
		return nil, err
	}
	if _, err := nc.Write(b); err != nil {
		return nil, err
	}
	f, err := r.Next()
	if err != nil {
		return nil, err
	}
	if f.Type == wire.TypeError {
		return nil, decodeError(f)
	}
	hello := new(quirev1.HelloResponse)
	if err := expect(f, wire.TypeHelloResponse, hello); err != nil {
		return nil, err
	}
	if hello.Version != wire.Version {
		return nil, status.New(status.VersionMismatch, "broker selected protocol version %d, but this client supports only %d",
			hello.Version, wire.Version)
	}
	return hello, nil
}
