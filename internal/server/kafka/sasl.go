package kafka

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxSessionLifetime keeps the lifetime of a session within the range of every client's timers.
const maxSessionLifetime = 24 * time.Hour

// saslStep handles one message of a SASL exchange. next handles the following one, and is nil once the exchange has ended.
type saslStep func(message string) (response string, next saslStep, err error)

// saslState is the progress of a connection's SASL exchanges.
type saslState struct {
	mechanism string
	// next is nil outside an exchange.
	next saslStep
	// bare is set after version 0 of the handshake. Each message is then a frame without a header.
	bare bool
	// completed is set once an exchange has succeeded, for the identity user. A later one renews the session (KIP-368), and must
	// have the same mechanism and identity.
	completed bool
	user      string
}

func (l *login) expectsBareToken() bool { return l.sasl.bare && l.sasl.next != nil }

// advance passes a message to the exchange.
func (l *login) advance(message []byte) (response []byte, err error) {
	var text string
	if text, l.sasl.next, err = l.sasl.next(string(message)); err == nil && l.sasl.next == nil {
		l.sasl.completed, l.sasl.user = true, l.session.Name()
	}
	return []byte(text), err
}

func saslHandshake(k *call, req *kmsg.SASLHandshakeRequest, resp *kmsg.SASLHandshakeResponse) error {
	l := k.conn.login
	resp.SupportedMechanisms = k.srv.mechanisms()
	switch {
	case !slices.Contains(resp.SupportedMechanisms, req.Mechanism):
		resp.ErrorCode, k.last = k.errorCode(kerr.UnsupportedSaslMechanism), true
	case l.sasl.next != nil, l.sasl.completed && req.Mechanism != l.sasl.mechanism:
		resp.ErrorCode, k.last = k.errorCode(kerr.IllegalSaslState), true
	default:
		l.sasl.mechanism, l.sasl.next, l.sasl.bare = req.Mechanism, l.firstStep(req.Mechanism), req.Version == 0
	}
	return nil
}

func saslAuthenticate(k *call, req *kmsg.SASLAuthenticateRequest, resp *kmsg.SASLAuthenticateResponse) (err error) {
	l := k.conn.login
	if l.sasl.next == nil {
		k.last = true
		return newError(kerr.IllegalSaslState, "SaslAuthenticate must follow SaslHandshake")
	}
	if resp.SASLAuthBytes, err = l.advance(req.SASLAuthBytes); err == nil {
		// A client with a password would renew its session with the same token, ever more often until that expires.
		if l.sasl.next == nil && l.sasl.mechanism == bearerMechanism {
			resp.SessionLifetimeMillis = min(l.session.Kafka().RenewWithin(), maxSessionLifetime).Milliseconds()
		}
		return nil
	}
	if k.last = true; isPostponed(err) {
		k.srv.warn("cannot log a kafka client in now", "client", k.clientAddress(), "error", err)
		_ = k.conn.nc.Close() // before the response, so that the client reconnects
	}
	return loginError(err)
}

// readBareToken reads a message that follows version 0 of the handshake. A failure closes the connection.
func readBareToken(k *call, in *frameReader) error {
	if in.left > maxLoginFrameBytes {
		return frameSizeError(in.left, maxLoginFrameBytes)
	}
	token := in.rest()
	if in.err != nil {
		return in.err
	}
	response, err := k.conn.login.advance(token)
	if err != nil {
		return protocolError(err.Error())
	}
	k.run = func() kmsg.Response { return &kmsg.SASLAuthenticateResponse{SASLAuthBytes: response} }
	return nil
}
