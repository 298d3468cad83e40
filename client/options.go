package client

import (
	"context"
	"crypto/tls"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/network/tlsconf"
)

// Option configures a [Client].
type Option func(*config)

// Dialer opens a connection to a broker.
type Dialer func(ctx context.Context, network, addr string) (net.Conn, error)

// Defaults and limits of a [Client].
const (
	// DefaultAddr is the address used when [Dial] is given an empty one.
	DefaultAddr = "127.0.0.1:4600"
	// DefaultDialTimeout is the default timeout for one connection attempt, including the handshake.
	DefaultDialTimeout = 5 * time.Second
	// DefaultReconnectTimeout is how long a single call waits for an available broker by default.
	DefaultReconnectTimeout = 15 * time.Second
	// MaxAddrs is the maximum number of addresses passed to [Dial]. The client can discover as many again from
	// brokers.
	MaxAddrs = 64
)

// config holds the settings of a Client.
type config struct {
	addrs []string
	dial  Dialer
	name  string
	// login holds the credentials and tls the configuration for verifying brokers. Both come from the URL, and
	// are unset for a plain address.
	login string
	tls   *tls.Config
	// certificate, if non-nil, returns the client certificate.
	certificate func() (*tls.Certificate, error)
	// token, if non-nil, returns a token from an identity provider. It is used instead of the credentials in
	// the URL.
	token            func(context.Context) (string, error)
	lazy             bool
	noRouting        bool
	dialTimeout      time.Duration
	reconnectTimeout reconnectTimeout
	produceRetries   int
	// onShortWindow is the callback set by [OnShortDuplicateWindow], or nil.
	onShortWindow func(topic string, covered time.Duration)
	// onDuplicates is the callback set by [OnDuplicates], or nil.
	onDuplicates func(topic string, records int)
}

// reconnectTimeout holds the limits on waiting for an available broker. Zero means that only the caller's
// context limits the wait.
type reconnectTimeout struct {
	call time.Duration // for single calls
	// longRunning applies to long-running operations. See [withLongRunning].
	longRunning time.Duration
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
	if addr = strings.TrimSpace(addr); strings.HasPrefix(addr, tlsconf.Scheme) {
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
		if slices.ContainsFunc(cfg.addrs, isInvalidAddress) {
			return nil, invalid("invalid address %q: expected HOST:PORT", redacted(addr))
		}
	}
	return cfg, cfg.check(addr)
}

func (cfg *config) check(addr string) error {
	switch {
	case len(cfg.addrs) == 0:
		return invalid("address list %q is empty", redacted(addr))
	case len(cfg.addrs) > MaxAddrs:
		return invalid("too many addresses: got %d, the limit is %d", len(cfg.addrs), MaxAddrs)
	case len(cfg.name) > 256:
		return invalid("client name must be at most 256 bytes, got %d", len(cfg.name))
	case cfg.dialTimeout <= 0:
		return invalid("dial timeout must be positive, got %v", cfg.dialTimeout)
	case cfg.reconnectTimeout.call < 0:
		return invalid("reconnect timeout must not be negative, got %v", cfg.reconnectTimeout.call)
	case cfg.produceRetries < 0:
		return invalid("produce retries must not be negative, got %d", cfg.produceRetries)
	}
	return nil
}

// redacted strips any credentials before an @, so that addr can appear in an error.
func redacted(addr string) string { return addr[strings.LastIndexByte(addr, '@')+1:] }

// isInvalidAddress reports whether addr is not of the form HOST:PORT.
func isInvalidAddress(addr string) bool {
	_, port, err := net.SplitHostPort(addr)
	return err != nil || port == ""
}

// defaultDialer returns a dialer whose TCP keep-alives detect a dead peer within 30 seconds.
func defaultDialer() *net.Dialer {
	return &net.Dialer{KeepAliveConfig: net.KeepAliveConfig{
		Enable: true, Idle: 10 * time.Second, Interval: 5 * time.Second, Count: 4,
	}}
}

// WithDialer sets the function that opens connections. It is called with the network "tcp" and an address that
// was passed to [Dial] or advertised by a broker. The default is a [net.Dialer] with keep-alives.
//
// If dial returns an error that wraps [ErrClosed], requests fail with it immediately instead of waiting for a
// connection.
func WithDialer(dial func(ctx context.Context, network, addr string) (net.Conn, error)) Option {
	return func(cfg *config) { cfg.dial = dial }
}

// WithCertificate authenticates the client with a TLS certificate issued by a CA that the broker trusts. Use it
// with a URL that has no token. get is called for each new connection, so the certificate can be rotated.
func WithCertificate(get func() (*tls.Certificate, error)) Option {
	return func(cfg *config) { cfg.certificate = get }
}

// WithToken authenticates the client with a token from an identity provider that the broker trusts. get is
// called for each new connection, so the token can be refreshed before it expires.
func WithToken(get func(context.Context) (string, error)) Option {
	return func(cfg *config) { cfg.token = get }
}

// WithName sets the client name that appears in the broker's log. It must be at most 256 bytes. The default is
// "quire-go".
func WithName(name string) Option {
	return func(cfg *config) { cfg.name = name }
}

// WithLazyDial makes [Dial] return without connecting. The first request opens the connection.
func WithLazyDial() Option {
	return func(cfg *config) { cfg.lazy = true }
}

// WithoutRouting keeps all requests on the client's main connection, whose broker forwards them. The URL parameter
// routing=off has the same effect.
//
// By default, a client of a cluster sends appends, key operations and the requests of groups and queues directly to the
// broker that serves them, which saves a round trip. It connects to up to 16 such brokers in the background, and does
// without any that it cannot reach. This option is only needed if those attempts are unwanted.
func WithoutRouting() Option {
	return func(cfg *config) { cfg.noRouting = true }
}

// WithDialTimeout sets the timeout for connecting to one address, including the handshake. The default is
// [DefaultDialTimeout].
func WithDialTimeout(d time.Duration) Option {
	return func(cfg *config) { cfg.dialTimeout = d }
}

// WithReconnectTimeout sets how long operations wait for an available broker before they fail with
// [status.Unavailable] or [status.NoQuorum]. If d is 0, they wait for as long as their contexts allow.
//
// By default, single calls wait 15 seconds, as does [Producer.Close] if its context has no deadline.
// Long-running operations (a [Producer], a [Subscription], [Member.Poll], [Cache.Watch] and [Counter.Watch])
// wait indefinitely. This option applies d to all of them, so a longer outage ends subscriptions and fails a
// producer's buffered records.
func WithReconnectTimeout(d time.Duration) Option {
	return func(cfg *config) { cfg.reconnectTimeout = reconnectTimeout{call: d, longRunning: d} }
}

// WithProduceRetries sets how many times [Client.Produce] retries a batch whose outcome is unknown. The default
// is 0. With retries, the whole batch may be stored more than once.
func WithProduceRetries(n int) Option {
	return func(cfg *config) { cfg.produceRetries = n }
}
