// Package daemon is a broker with its doors open: it opens a node, listens,
// serves the fronts, and stops everything in order. The command line and the
// program that injects faults both run it, so that what is tested under faults
// is what is shipped.
package daemon

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/coordinator"
	httpfront "github.com/quirelog/quire/internal/front/http"
	"github.com/quirelog/quire/internal/front/native"
	"github.com/quirelog/quire/internal/front/redis"
	"github.com/quirelog/quire/internal/guard"
	"github.com/quirelog/quire/internal/membership"
	"github.com/quirelog/quire/internal/node"
	"github.com/quirelog/quire/internal/provider"
	"github.com/quirelog/quire/internal/transport"
)

// DrainLimit is how long a stopping daemon waits for requests under way.
const DrainLimit = 10 * time.Second

// HandOverLimit is how long of that it has for other nodes to lead what it leads.
const HandOverLimit = 5 * time.Second

// redisValues are the values that are kept in memory where there are Redis clients, which expect that of all.
const redisValues = 256 << 20

// Config is what a daemon is told. Node.Dir and Listen must be set.
type Config struct {
	// Node configures the broker itself. Its Log and Registry are used by the
	// fronts too; their defaults are a log that is dropped and a registry of
	// its own.
	Node node.Config
	// Name is what clients are told of the broker: program and version.
	Name string
	// Listen is the address of the native front.
	Listen string
	// HTTP is the address of the HTTP front; empty for none.
	HTTP string
	// HTTPHosts are further names under which clients reach that, HTTPOrigins the web pages that may use it.
	HTTPHosts, HTTPOrigins []string
	// Redis is the address of the server for Redis clients; empty for none.
	Redis string
	// RedisPrefixes give keys of Redis clients to other topics than those that are made for them.
	RedisPrefixes []redis.Prefix
	// Cluster has the broker work with others; nil is a broker that is alone.
	Cluster *ClusterConfig
	// Insecure has nobody say who he is, and nothing encrypted but what other nodes want so, whoever reaches the
	// addresses. Secure has clients of this host do both as well. Without either those have to which come from
	// elsewhere: if an address is not loopback, all clients.
	Insecure, Secure bool
	// Audit is the file of who did what and was refused, if clients are asked who they are; empty for none.
	Audit string
	// Provider says who its tokens are of; without an Issuer there is none.
	Provider provider.Config
	// Certificates are files of somebody else's authority.
	Certificates transport.Files
	// Advertise is where clients and other brokers are told to reach this one, HOST or HOST:PORT, if that is not where
	// it listens. The port is that of the native server.
	Advertise string
	// FirstAdmin keeps the URL of the first administrator, before anybody can know of him. The function that it
	// gives is called when he can log in.
	FirstAdmin func(url string) (made func(), err error)
	// AddressesChanged, if not nil, receives the addresses for a credential URL when a node of a cluster starts, and
	// again whenever the nodes change.
	AddressesChanged func(addrs string)
	// Ready, if not nil, is called once when the daemon serves. http and redis are
	// nil where there is no such server.
	Ready func(native, http, redis net.Addr)
}

// ClusterConfig is what a broker needs to work with others; see node.ClusterConfig.
type ClusterConfig struct {
	Name       string
	Peer       string // the address of its listener for other brokers
	Join       []string
	FoundWith  int
	Secret     []byte
	Attributes map[string]string
	// Secure has connections between brokers encrypted on loopback as well; others always are.
	Secure bool
	// Dial makes connections to other brokers. Default: TCP.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

// Run opens the broker and serves it until ctx ends, the store fails or a
// listener does. It returns nil only after a clean stop: nothing that was
// acknowledged needs recovery then.
func Run(ctx context.Context, cfg Config) error {
	if err := checkAddresses(cfg); err != nil {
		return err
	}
	if cfg.Node.Log == nil {
		cfg.Node.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Node.Registry == nil {
		cfg.Node.Registry = prometheus.NewRegistry()
	}
	if err := expose(&cfg); err != nil {
		return err
	}
	if cfg.Redis != "" && cfg.Node.ValueCacheBytes == 0 {
		cfg.Node.ValueCacheBytes = redisValues
	}
	d := &daemon{cfg: cfg, failed: make(chan error, 3)}
	// The others are told the addresses, so that these come first.
	var err error
	if d.asks, err = asks(&cfg); err != nil {
		return err
	}
	running, end := context.WithCancel(ctx)
	defer end()
	d.end = end
	if err := d.certificates(running); err != nil {
		return err
	}
	if err := d.listen(); err != nil {
		return err
	}
	broker, err := node.Open(d.cfg.Node)
	if err != nil {
		return errors.Join(err, d.closeListeners())
	}
	d.broker = broker
	if err := d.serve(); err != nil {
		return errors.Join(err, broker.Close())
	}
	if err = broker.Joined(ctx); err == nil && d.asks {
		err = d.found(ctx)
		d.current.Store(err == nil)
	}
	if err == nil && cfg.Cluster != nil && cfg.AddressesChanged != nil {
		d.fronts.Go(func() { d.followAddresses(running) })
	}
	if err == nil && cfg.Ready != nil {
		cfg.Ready(addrOf(d.nativeListener), addrOf(d.httpListener), addrOf(d.redisListener))
	}
	if err == nil || ctx.Err() != nil {
		err = d.wait(ctx)
	}
	d.stop()
	if e := broker.Close(); err == nil {
		err = e
	}
	return err
}

// daemon is one run.
type daemon struct {
	cfg    Config
	broker *node.Broker
	// asks: clients speak TLS and say who they are. guard knows who there is.
	asks  bool
	guard *guard.Guard
	// current: this node has the catalog as it is.
	current atomic.Bool
	certs   *transport.Certificates
	// provider is nil for none.
	provider *provider.Provider
	// end ends what goes on as long as the daemon runs.
	end context.CancelFunc

	nativeListener, httpListener, redisListener, peerListener net.Listener

	coordinator *coordinator.Coordinator

	native *native.Server
	http   *httpfront.Server
	redis  *redis.Server
	fronts sync.WaitGroup
	// failed has the errors of fronts; it has room for all.
	failed chan error
}

func (d *daemon) listen() (err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, d.closeListeners())
		}
	}()
	if d.nativeListener, err = node.Listen(d.cfg.Listen); err != nil {
		return err
	}
	if d.cfg.HTTP != "" {
		if d.httpListener, err = node.Listen(d.cfg.HTTP); err != nil {
			return err
		}
	}
	if d.cfg.Redis != "" {
		if d.redisListener, err = node.Listen(d.cfg.Redis); err != nil {
			return err
		}
	}
	if c := d.cfg.Cluster; c != nil {
		secure, err := needsTLS(&d.cfg, c.Peer)
		if err != nil {
			return err
		}
		if d.peerListener, err = node.Listen(c.Peer); err != nil {
			return err
		}
		d.cfg.Node.Cluster = &node.ClusterConfig{
			Name: c.Name, Listener: d.peerListener, Join: c.Join, Secret: c.Secret, Secure: secure || c.Secure, Attributes: c.Attributes, Dial: c.Dial,
			FoundWith: c.FoundWith, FoundAfter: membership.DefaultFoundAfter,
			Peer: d.told(d.peerListener, c.Peer), Client: d.told(d.nativeListener, d.cfg.Listen), HTTP: d.told(d.httpListener, d.cfg.HTTP),
		}
	}
	return nil
}

func (d *daemon) closeListeners() error {
	var all []error
	for _, l := range []net.Listener{d.nativeListener, d.httpListener, d.redisListener, d.peerListener} {
		if l != nil {
			all = append(all, l.Close())
		}
	}
	return errors.Join(all...)
}
