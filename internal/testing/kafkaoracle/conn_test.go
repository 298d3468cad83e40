//go:build oracle

package kafkaoracle

import (
	"encoding/binary"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// conn is a connection that sends requests exactly as they are, and retries nothing. It dials on first use, and again after close.
// Once it has dialed, one goroutine may send while another receives.
type conn struct {
	addr string
	nc   net.Conn
}

var formatter = kmsg.NewRequestFormatter(kmsg.FormatterClientID("oracle"))

func (c *conn) dial() (err error) {
	if c.nc == nil {
		c.nc, err = net.DialTimeout("tcp", c.addr, waitTimeout)
	}
	return err
}

func (c *conn) send(req kmsg.Request) error {
	if err := c.dial(); err != nil {
		return err
	}
	_ = c.nc.SetWriteDeadline(time.Now().Add(waitTimeout)) // the write reports a closed connection
	_, err := c.nc.Write(formatter.AppendRequest(nil, req, 0))
	return err
}

// receive reads the next response, which must belong to req.
func (c *conn) receive(req kmsg.Request) (kmsg.Response, error) {
	_ = c.nc.SetReadDeadline(time.Now().Add(waitTimeout))
	var size [4]byte
	if _, err := io.ReadFull(c.nc, size[:]); err != nil {
		return nil, err
	}
	frame := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(c.nc, frame); err != nil {
		return nil, err
	}
	resp, header := req.ResponseKind(), 4
	if resp.IsFlexible() && req.Key() != kmsg.ApiVersions.Int16() {
		header++ // no tagged fields
	}
	return resp, resp.ReadFrom(frame[min(header, len(frame)):])
}

func (c *conn) roundTrip(req kmsg.Request) (kmsg.Response, error) {
	if err := c.send(req); err != nil {
		return nil, err
	}
	return c.receive(req)
}

func (c *conn) close() {
	if c.nc != nil {
		_ = c.nc.Close()
		c.nc = nil
	}
}
