package wire

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/quirelog/quire/status"
)

// Preface is the byte sequence that a client sends before its first frame. Its zero bytes distinguish it from
// text protocols, and its last byte is the framing version.
const Preface = "QUIRE\x00\x00\x01"

// These errors identify protocols that are often sent to the wrong port. They are wrapped in a *status.Error;
// test for them with errors.Is.
var (
	ErrTLS  = errors.New("TLS mismatch between client and server")
	ErrHTTP = errors.New("HTTP on the native port")
	// ErrPeer means that the response came from a node-to-node port.
	ErrPeer = errors.New("connected to the peer port instead of the native port")
)

// A TLS record starts with its content type, followed by the major version.
const (
	tlsAlert     = 0x15
	tlsHandshake = 0x16
	tlsMajor     = 0x03
)

// methods lists the prefixes of HTTP requests. PRI starts an HTTP/2 connection.
var methods = []string{
	"GET ", "HEAD ", "POST ", "PUT ", "DELETE ", "CONNECT ", "OPTIONS ", "TRACE ", "PATCH ", "PRI ",
}

// ReadPreface reads the preface at the start of the stream. Other input yields a *status.Error with code
// status.ProtocolViolation, which wraps ErrTLS or ErrHTTP if the protocol is recognized, or
// status.VersionMismatch for another framing version. An empty stream yields io.EOF.
func (r *Reader) ReadPreface() error {
	b, err := r.buf.Peek(len(Preface))
	if len(b) > 0 && !bytes.HasPrefix([]byte(Preface), b) {
		return prefaceError(b)
	}
	switch {
	case errors.Is(err, io.EOF) && len(b) == 0:
		return io.EOF
	case err != nil:
		return unexpected(err)
	}
	_, _ = r.buf.Discard(len(Preface)) // cannot fail after Peek
	return nil
}

// prefaceError returns an error that describes what was received instead of the preface.
func prefaceError(b []byte) error {
	if len(b) >= 2 && b[0] == tlsHandshake && b[1] == tlsMajor {
		return violation(ErrTLS, "the client uses TLS, but this port does not: connect without TLS")
	}
	for _, m := range methods {
		if n := min(len(m), len(b)); n >= 3 && string(b[:n]) == m[:n] {
			return violation(ErrHTTP, "received an HTTP request on the native port: use the HTTP port")
		}
	}
	n := len(Preface)
	if len(b) == n && bytes.Equal(b[:n-1], []byte(Preface[:n-1])) {
		return status.New(status.VersionMismatch,
			"the client uses framing version %d, but this port uses version %d", b[n-1], Preface[n-1])
	}
	return violation(nil, "expected the Quire protocol preface, got %q", b)
}

// violation returns a status.ProtocolViolation error that wraps cause without including it in the message.
func violation(cause error, format string, args ...any) error {
	return &status.Error{Code: status.ProtocolViolation, Message: fmt.Sprintf(format, args...), Err: cause}
}
