package consoleproxy

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/network/tlsconf"
)

const (
	// connectTimeout limits connecting to a broker, including the TLS handshake.
	connectTimeout = 2 * time.Second
	// suspectAfter is the wait after which a canceled request counts as a failure of the broker. A frozen
	// broker returns no error, so the only sign of it is that the browser cancels a slow request.
	suspectAfter = 2 * time.Second
)

// failover is an http.RoundTripper that stays with one broker until it fails.
type failover struct {
	scheme    string
	brokers   []string
	current   atomic.Int32
	transport *http.Transport
}

// connectError is a failure before any part of the request was sent.
type connectError struct{ error }

func newFailover(brokers []string, secure *tls.Config) *failover {
	connect := func(ctx context.Context, network, addr string) (nc net.Conn, err error) {
		ctx, cancel := context.WithTimeout(ctx, connectTimeout)
		defer cancel()
		if secure == nil {
			nc, err = new(net.Dialer).DialContext(ctx, network, addr)
		} else {
			nc, err = (&tls.Dialer{Config: secure}).DialContext(ctx, network, addr)
		}
		if err != nil {
			return nil, connectError{tlsconf.Explain(err)}
		}
		return nc, nil
	}
	f := &failover{scheme: "http", brokers: brokers, transport: &http.Transport{
		DialContext: connect, DialTLSContext: connect, DisableCompression: true, MaxIdleConnsPerHost: 6, IdleConnTimeout: 30 * time.Second,
	}}
	if secure != nil {
		f.scheme = "https"
	}
	return f
}

func isRead(r *http.Request) bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

// mayHaveBeenApplied reports whether a request that failed with err may have changed something.
func mayHaveBeenApplied(r *http.Request, err error) bool {
	return !isRead(r) && !errors.As(err, new(connectError))
}

// RoundTrip tries each broker once. It repeats a write only if it has not been sent.
func (f *failover) RoundTrip(r *http.Request) (resp *http.Response, err error) {
	first := int(f.current.Load())
	for i := range f.brokers {
		at := (first + i) % len(f.brokers)
		attempt, started := r.Clone(r.Context()), time.Now()
		attempt.URL.Scheme, attempt.URL.Host = f.scheme, f.brokers[at]
		if r.Body != nil {
			attempt.Body = io.NopCloser(r.Body) // a failed attempt would close it
		}
		resp, err = f.transport.RoundTrip(attempt)
		canceled := r.Context().Err() != nil
		if err == nil && resp.StatusCode != http.StatusServiceUnavailable || canceled && time.Since(started) < suspectAfter {
			return resp, err
		}
		f.current.CompareAndSwap(int32(at), int32((at+1)%len(f.brokers)))
		if err == nil || canceled || mayHaveBeenApplied(r, err) || r.Body != nil && !errors.As(err, new(connectError)) {
			return resp, err
		}
	}
	return nil, err
}
