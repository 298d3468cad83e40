package native

import (
	"io"
	"net"
	"strconv"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
)

const (
	// maxRejections limits the rejected connections that are being sent an error at one time. Further ones are
	// closed silently.
	maxRejections = 64
	// lingerTime and lingerBytes limit how long and how much the server drains from a connection that it is
	// closing.
	lingerTime  = 2 * time.Second
	lingerBytes = 2 * wire.MaxFrame
)

// reject sends reason to a new connection and closes it.
func (s *Server) reject(nc net.Conn, reason error) {
	select {
	case s.rejecting <- struct{}{}:
	default:
		_ = nc.Close()
		return
	}
	s.tasks.Go(func() {
		defer func() { <-s.rejecting }()
		defer nc.Close()
		_ = nc.SetDeadline(time.Now().Add(lingerTime))
		bufs, err := wire.Encode(wire.TypeError, 0, wire.ErrorMessage(reason))
		if err != nil {
			return
		}
		if _, err := bufs.WriteTo(nc); err == nil {
			linger(nc)
		}
	})
}

// linger half-closes nc and drains its remaining input. Closing a TCP connection with unread data sends a
// reset, which can make the client lose the last response.
func linger(nc net.Conn) {
	half, ok := nc.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil || nc.SetReadDeadline(time.Now().Add(lingerTime)) != nil {
		return
	}
	_, _ = io.CopyN(io.Discard, nc, lingerBytes)
}

// httpText is the response body for an HTTP request on the native port.
const httpText = "This is the native port of a Quire broker. HTTP is served on its HTTP port.\n"

// httpResponse is a complete HTTP response containing httpText.
var httpResponse = "HTTP/1.1 400 Bad Request\r\n" +
	"Content-Type: text/plain; charset=utf-8\r\n" +
	"Content-Length: " + strconv.Itoa(len(httpText)) + "\r\n" +
	"Connection: close\r\n\r\n" + httpText
