package client

import (
	"context"
	"crypto/tls"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/transport"
)

// Option configures a [Client].
type Option func(*config)

// Dialer opens a connection to a broker.
type Dialer func(ctx context.Context, network, addr string) (net.Conn, error)

// Defaults and bounds of a client.
const (
	// DefaultAddr is the address that an empty one stands for.
	DefaultAddr = "127.0.0.1:4600"
	// DefaultDialTimeout bounds one attempt to connect, handshake included.
	DefaultDialTimeout = 5 * time.Second
	// DefaultReconnectTimeout is how long a single call waits for a broker that serves it.
	DefaultReconnectTimeout = 15 * time.Second
	// MaxAddrs is the most addresses a client is given. Brokers tell it as many
	// more.
	MaxAddrs = 64
)

// config is what the options set.
type config struct {
	addrs []string
	dial  Dialer
	name  string
	// login is who the client is, and tls how it knows its brokers; none without a URL.
	login string
	tls   *tls.Config
	// certificate is one by which the client logs in, nil for none.
	certificate func() (*tls.Certificate, error)
	// token gives one in the place of login, nil for none.
	token            func(context.Context) (string, error)
	lazy             bool
	dialTimeout      time.Duration
	reconnectTimeout reconnectTimeout
	produceRetries   int
	// onShortWindow may be nil.
	onShortWindow func(topic string, covered time.Duration)
}

// reconnectTimeout is how long a broker that serves is waited for; 0 is as long as the caller's
// context lets it.
type reconnectTimeout struct {
	call time.Duration // by a single call
	// lasting is for what goes on until its caller ends it, see [lasting].
	lasting time.Duration
}

func newConfig(addr string, opts []Option) (*config, error) {
	cfg := &config{
		name:             "quire-go",
		dialTimeout:      DefaultDialTimeout,
		reconnectTimeout: reconnectTimeout{call: DefaultReconnectTimeout},
	}
	for _, opt := range opts {
		opt(cfg)
	}
	if addr == "" {
		addr = DefaultAddr
	}
	if addr = strings.TrimSpace(addr); strings.HasPrefix(addr, transport.Scheme) {
		var err error
		if addr, err = cfg.parseURL(addr); err != nil {
			return nil, err
		}
	}
	for a := range strings.SplitSeq(addr, ",") {
		if a = strings.TrimSpace(a); a != "" {
			cfg.addrs = append(cfg.addrs, a)
		}
	}
	if cfg.dial == nil {
		cfg.dial = defaultDialer().DialContext
		if slices.ContainsFunc(cfg.addrs, isNoAddress) {
			return nil, invalid("%q is not an address: one is HOST:PORT", redacted(addr))
		}
	}
	return cfg, cfg.check(addr)
}

func (cfg *config) check(addr string) error {
	switch {
	case len(cfg.addrs) == 0:
		return invalid("%q has no address in it", redacted(addr))
	case len(cfg.addrs) > MaxAddrs:
		return invalid("%d addresses, at most %d", len(cfg.addrs), MaxAddrs)
	case len(cfg.name) > 256:
		return invalid("a client name of %d bytes, at most 256", len(cfg.name))
	case cfg.dialTimeout <= 0:
		return invalid("a dial timeout of %v, which is not above zero", cfg.dialTimeout)
	case cfg.reconnectTimeout.call < 0:
		return invalid("a reconnect timeout of %v", cfg.reconnectTimeout.call)
	case cfg.produceRetries < 0:
		return invalid("%d produce retries", cfg.produceRetries)
	}
	return nil
}

// redacted is an address for an error, without what somebody may have put before an @.
func redacted(addr string) string { return addr[strings.LastIndexByte(addr, '@')+1:] }

// isNoAddress says that addr is not of the form HOST:PORT.
func isNoAddress(addr string) bool {
	_, port, err := net.SplitHostPort(addr)
	return err != nil || port == ""
}

// defaultDialer notices a peer that has vanished within half a minute.
func defaultDialer() *net.Dialer {
	return &net.Dialer{KeepAliveConfig: net.KeepAliveConfig{
		Enable: true, Idle: 10 * time.Second, Interval: 5 * time.Second, Count: 4,
	}}
}

// WithDialer opens connections by dial, which is given "tcp" and an address of
// the list, or one that a broker of the cluster has told. The default is a net.Dialer with keep-alives.
// An error that wraps [ErrClosed] says that there will never be a connection again: requests end
// with it at once.
func WithDialer(dial func(ctx context.Context, network, addr string) (net.Conn, error)) Option {
	return func(cfg *config) { cfg.dial = dial }
}

// WithCertificate has the client log in by a certificate, for which a URL has no token: the broker knows its authority.
// It is asked for each connection, so that it may change.
func WithCertificate(get func() (*tls.Certificate, error)) Option {
	return func(cfg *config) { cfg.certificate = get }
}

// WithToken has the client log in by a token of an identity provider that the broker knows. It is asked for each
// connection, so that it may change before it ends.
func WithToken(get func(context.Context) (string, error)) Option {
	return func(cfg *config) { cfg.token = get }
}

// WithName sets the name under which the broker's log knows this client; at
// most 256 bytes, default "quire-go".
func WithName(name string) Option {
	return func(cfg *config) { cfg.name = name }
}

// WithLazyDial makes [Dial] return at once; the first request connects.
func WithLazyDial() Option {
	return func(cfg *config) { cfg.lazy = true }
}

// WithDialTimeout bounds one attempt to connect to one address, handshake
// included; default 5 s.
func WithDialTimeout(d time.Duration) Option {
	return func(cfg *config) { cfg.dialTimeout = d }
}

// WithReconnectTimeout is how long a broker that serves is waited for before
// [status.Unavailable] or [status.NoQuorum] is told; 0 is as long as the context lets it.
//
// By default a single call waits for 15 s. What goes on until the program ends it waits for as long
// as it takes: a [Producer], a [Subscription], [Member.Poll], the watches of a [Cache] and a
// [Counter]; only [Producer.Close] gives up after 15 s if its context has no deadline. With this option the
// time holds for all of them, so that an outage that is longer ends a subscription, and fails what a producer
// holds.
func WithReconnectTimeout(d time.Duration) Option {
	return func(cfg *config) { cfg.reconnectTimeout = reconnectTimeout{call: d, lasting: d} }
}

// WithProduceRetries is how often [Client.Produce] sends a batch again whose
// outcome is unknown; default 0. With retries the batch may be there more than
// once, each time whole.
func WithProduceRetries(n int) Option {
	return func(cfg *config) { cfg.produceRetries = n }
}
