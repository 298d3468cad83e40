package tlsconf

import (
	"crypto/tls"
	"net"
	"slices"
	"sync"
)

// httpProtocol is the ALPN protocol that HTTPS clients offer. Native clients never offer it.
const httpProtocol = "http/1.1"

// AcceptHTTP returns a copy of a server configuration that also negotiates HTTP with the clients that offer it. The
// handshakes of other clients are unchanged. Use it with SplitHTTP.
func AcceptHTTP(base *tls.Config) *tls.Config {
	shared := base.Clone()
	shared.GetConfigForClient = func(hello *tls.ClientHelloInfo) (cfg *tls.Config, err error) {
		if base.GetConfigForClient != nil {
			cfg, err = base.GetConfigForClient(hello)
		}
		if err != nil || !slices.Contains(hello.SupportedProtos, httpProtocol) {
			return cfg, err
		}
		if cfg == nil {
			cfg = base
		}
		cfg = cfg.Clone()
		cfg.NextProtos = []string{httpProtocol}
		return cfg, nil
	}
	return shared
}

// SplitHTTP divides the connections of a listener from Listen into those that negotiated HTTP and all others.
//
// Both results must be served. The Accept method of others drives both, and closing others closes ln. After http is
// closed, HTTP connections are dropped.
func SplitHTTP(ln net.Listener) (others, http net.Listener) {
	diverted := &divertedListener{addr: ln.Addr(), conns: make(chan net.Conn), closed: make(chan struct{})}
	return &splitListener{ln, diverted}, diverted
}

type splitListener struct {
	net.Listener
	http *divertedListener
}

func (l *splitListener) Accept() (net.Conn, error) {
	for {
		nc, err := l.Listener.Accept()
		if c, ok := nc.(*tls.Conn); !ok || c.ConnectionState().NegotiatedProtocol != httpProtocol {
			return nc, err
		}
		select {
		case l.http.conns <- nc:
		case <-l.http.closed:
			_ = nc.Close()
		}
	}
}

// divertedListener is a listener whose connections were accepted by a splitListener.
type divertedListener struct {
	addr      net.Addr
	conns     chan net.Conn
	closed    chan struct{}
	closeOnce sync.Once
}

func (l *divertedListener) Accept() (net.Conn, error) {
	select {
	case nc := <-l.conns:
		return nc, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *divertedListener) Close() error {
	l.closeOnce.Do(func() { close(l.closed) })
	return nil
}

func (l *divertedListener) Addr() net.Addr { return l.addr }
