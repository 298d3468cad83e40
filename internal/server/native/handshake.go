package native

import (
	"errors"
	"io"
	"os"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// errWrongProtocol indicates that the client speaks another protocol, so no error frame should be sent.
var errWrongProtocol = errors.New("client is not using the Quire native protocol")

// handshake reads the preface and the HelloRequest, authenticates the client and responds.
func (c *conn) handshake() error {
	c.setReadTimeout(c.srv.cfg.HandshakeTimeout)
	if err := c.reader.ReadPreface(); err != nil {
		return c.handleBadPreface(err)
	}
	f, err := c.reader.Next()
	if err != nil {
		return c.slowHandshake(c.readError(f.ID, err))
	}
	if f.Type != wire.TypeHelloRequest {
		return &violation{f.ID, status.New(status.ProtocolViolation, "received %v before HelloRequest", f.Type)}
	}
	var hello quirev1.HelloRequest
	if err := f.Unmarshal(&hello); err != nil {
		return &violation{f.ID, err}
	}
	if hello.MinVersion > wire.Version || hello.MaxVersion < wire.Version {
		return &violation{f.ID, status.New(status.VersionMismatch,
			"the client supports protocol versions %d to %d, but this broker requires version %d",
			hello.MinVersion, hello.MaxVersion, wire.Version)}
	}
	if hello.RouteTo != "" {
		if err := c.srv.admitRoute(hello.RouteTo); err != nil {
			return &violation{f.ID, err}
		}
	}
	if err := c.login(&hello); err != nil {
		return &violation{f.ID, err}
	}
	c.srv.cfg.Log.Debug("connected", "client", c.nc.RemoteAddr().String(), "name", hello.Client)
	c.reader.SetLimit(wire.MaxFrame)
	c.setReadTimeout(0)
	c.notices = hello.Notices
	node := ""
	if hello.Routes && c.session.MayRoute() {
		c.routes, node = new(routeSchedule), c.srv.node
	}
	return c.srv.roster.sendHello(c, f.ID, &quirev1.HelloResponse{
		Version:       wire.Version,
		Broker:        c.srv.cfg.Name,
		MaxFrameBytes: wire.MaxFrame,
		MaxInFlight:   uint32(c.srv.cfg.MaxInFlight),
		MaxBatchBytes: batch.MaxSize,
		Pings:         true,
		Level:         uint32(feature.Latest),
		Node:          node,
	}, hello.Notices)
}

// handleBadPreface handles a failure to read the preface. It recognizes HTTP and TLS clients.
func (c *conn) handleBadPreface(err error) error {
	switch {
	case errors.Is(err, wire.ErrHTTP):
		_ = c.nc.SetWriteDeadline(time.Now().Add(lingerTime))
		_, _ = io.WriteString(c.nc, httpResponse) // best effort
		return errWrongProtocol
	case errors.Is(err, wire.ErrTLS):
		// Log only once, because a misconfigured client keeps reconnecting.
		c.srv.warnTLS.Do(func() {
			c.srv.cfg.Log.Warn("client attempted TLS on a plaintext native port",
				"client", c.nc.RemoteAddr().String())
		})
		return errWrongProtocol
	}
	return c.slowHandshake(c.readError(0, err))
}

func (c *conn) slowHandshake(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.srv.metrics.limit(limitHandshake)
	}
	return err
}

// readError classifies an error from reading a frame. A status error means that the client broke the protocol,
// and is wrapped in a violation. An I/O error is returned unchanged.
func (c *conn) readError(id uint64, err error) error {
	var e *status.Error
	if errors.As(err, &e) {
		return &violation{id, e}
	}
	return err
}
