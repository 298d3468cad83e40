// Package daemon runs a broker with its servers: it opens the node, listens for native, HTTP, Redis and Kafka
// clients, and shuts everything down in order. Both the quire command and the fault-injection binary use it, so fault
// tests exercise the code that ships.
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

	"github.com/quirelog/quire/internal/auth/oidc"
	"github.com/quirelog/quire/internal/auth/rotation"
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/authz"
	httpfront "github.com/quirelog/quire/internal/server/http"
	"github.com/quirelog/quire/internal/server/kafka"
	"github.com/quirelog/quire/internal/server/native"
	"github.com/quirelog/quire/internal/server/redis"
)

// DrainTimeout is how long a stopping daemon waits for in-flight requests.
const DrainTimeout = 10 * time.Second

// HandOverTimeout is the part of DrainTimeout that may be spent transferring leadership to other nodes.
const HandOverTimeout = 5 * time.Second

// lastHandOverTimeout limits the handover that follows the last request, which usually finds nothing to do.
const lastHandOverTimeout = 2 * time.Second

// Config configures a daemon. Node.Dir and Listen must be set.
type Config struct {
	// Node configures the broker. The servers share its Log and Registry. By default, logs are discarded and a
	// private registry is used.
	Node node.Config
	// Name is the program name and version reported to clients.
	Name string
	// Listen is the address of the native protocol server.
	Listen string
	// HTTP is the address of the HTTP server, or empty to disable it.
	HTTP string
	// HTTPHosts lists additional host names that the HTTP server accepts. HTTPOrigins lists the web origins
	// that may use it.
	HTTPHosts, HTTPOrigins []string
	// SeparateHTTPPort keeps the HTTP API off the native port.
	SeparateHTTPPort bool
	// ViewNeedsShare is as in api.Config.
	ViewNeedsShare bool
	// Redis is the address of the Redis server, or empty to disable it.
	Redis string
	// RedisPrefixes maps Redis key prefixes to topics other than the default ones.
	RedisPrefixes []redis.Prefix
	// Kafka configures the Kafka server.
	Kafka KafkaConfig
	// RecoveryInterval is how often the cluster writes a recovery manifest to Node.Bucket. Zero disables the manifests.
	RecoveryInterval time.Duration
	// Cluster configures membership in a cluster. It is nil for a single-node broker.
	Cluster *ClusterConfig
	// By default, all clients must use TLS and authenticate if any client address is not a loopback address.
	// Secure requires that on loopback too. Insecure disables authentication on all addresses, and encryption
	// unless other nodes require it.
	Insecure, Secure bool
	// Audit is the path of the audit log, or empty to disable it. It is used only if clients must authenticate.
	Audit string
	// Provider configures an OpenID Connect identity provider. It is disabled if Issuer and Audience are empty.
	Provider oidc.Config
	// Certificates names certificate files from an external certificate authority.
	Certificates tlsconf.Files
	// Advertise is the HOST or HOST:PORT under which clients and other brokers reach this one, if that differs
	// from the listen address. The port applies to the native server.
	Advertise string
	// ReloadCertificates makes the daemon read the files of Certificates again, and reopen the audit log, whenever it
	// delivers a value.
	ReloadCertificates <-chan struct{}
	// InitialAccess holds the certificate authority and the credentials with which a new cluster starts. It is
	// used only if clients must authenticate.
	InitialAccess authz.InitialAccess
	// FirstAdmin must save the credential URL of the first administrator. It is called before the identity is
	// stored, and the function that it returns is called once the administrator can log in. It is not called if
	// InitialAccess supplies the administrator.
	FirstAdmin func(url string) (made func(), err error)
	// AddressesChanged, if not nil, receives the broker addresses that clients should have in their connection
	// URL. It is called when a node of a cluster starts, and again whenever the cluster's nodes change.
	AddressesChanged func(addrs string)
	// PinChanged, if not nil, receives the pin that clients should have in their URL, at the start and when it changes.
	PinChanged func(pin string)
	// OpenListener opens the listener for an address of this configuration. Default: TCP.
	OpenListener func(addr string) (net.Listener, error)
	// Opened, if not nil, receives the broker before the servers start, so that a test can inspect it.
	Opened func(*node.Broker)
	// Ready, if not nil, is called once when the daemon starts serving.
	Ready func(Addresses)
}

// Addresses holds the address that each server listens on, which is nil if the server is disabled.
type Addresses struct{ Native, HTTP, Redis, Kafka, KafkaExternal net.Addr }

// ClusterConfig configures a broker's membership in a cluster; see node.ClusterConfig.
type ClusterConfig struct {
	Name       string
	Peer       string // listen address for other brokers
	Join       []string
	FoundWith  int
	Secret     []byte
	Attributes map[string]string
	// ReadSecrets, if not nil, lets the operator replace Secret while the broker runs.
	ReadSecrets func() (rotation.Files, error)
	// Secure encrypts connections between brokers on loopback addresses too.
	Secure bool
	// Level lets a test run the broker as one of an earlier release. Default feature.Latest.
	Level feature.Level
	// Dial opens connections to other brokers. Default: TCP.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

// runUntilStopped is Run without the limit on the shutdown. It calls stopping when the shutdown begins.
func runUntilStopped(ctx context.Context, cfg Config, stopping func()) error {
	if err := Check(cfg); err != nil {
		return err
	}
	if cfg.Node.Log == nil {
		cfg.Node.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Node.Registry == nil {
		cfg.Node.Registry = prometheus.NewRegistry()
	}
	if cfg.OpenListener == nil {
		cfg.OpenListener = node.Listen
	}
	if err := reportExposure(&cfg); err != nil {
		return err
	}
	d := &daemon{cfg: cfg, failed: make(chan error, 6)}
	// Open the listeners before the node, which advertises their addresses to its peers.
	var err error
	if d.authRequired, err = requiresAuth(&cfg); err != nil {
		return err
	}
	running, end := context.WithCancel(ctx)
	defer end()
	d.cancel = end
	if err := d.initTLS(running); err != nil {
		return err
	}
	if err := d.listen(); err != nil {
		return err
	}
	d.cfg.Node.NewServers = d.newServers
	broker, err := node.Open(d.cfg.Node)
	if err != nil {
		return errors.Join(err, d.closeListeners())
	}
	d.broker = broker
	if cfg.Opened != nil {
		cfg.Opened(broker)
	}
	if err := d.serve(); err != nil {
		return errors.Join(err, broker.Close())
	}
	d.cfg.Node.Registry.MustRegister(DroppedLinesMetric("audit", d.guard.DroppedAuditEvents))
	d.workers.Go(func() { d.serveReloads(running) })
	d.workers.Go(func() { d.followPin(running) })
	if err = broker.Joined(ctx); err == nil && d.authRequired {
		err = d.bootstrapAccess(ctx)
		d.catalogSynced.Store(err == nil)
	}
	if cfg.Cluster != nil {
		d.workers.Go(func() { d.service.ShedConnections(running) })
	}
	if err == nil && cfg.Cluster != nil && cfg.AddressesChanged != nil {
		d.workers.Go(func() { d.followAddresses(running) })
	}
	if err == nil {
		d.workers.Go(func() { broker.Manifests.Run(running, cfg.RecoveryInterval) })
		err = d.redisStartup.wait(ctx)
	}
	if err == nil && cfg.Ready != nil {
		cfg.Ready(Addresses{
			Native: addrOf(d.nativeListener), HTTP: addrOf(d.httpListener), Redis: addrOf(d.redisListener),
			Kafka: addrOf(d.kafkaListeners[api.KafkaMain]), KafkaExternal: addrOf(d.kafkaListeners[api.KafkaExternal]),
		})
	}
	if err == nil || ctx.Err() != nil {
		err = d.wait(ctx)
	}
	stopping()
	// A thread that is blocked on a hung disk outlives the exit of the process, and would keep its ports open.
	release := time.AfterFunc(ExitTimeout-time.Second, func() { _ = d.closeListeners() })
	defer release.Stop()
	d.stop()
	if e := broker.Close(); err == nil {
		err = e
	}
	return err
}

// daemon holds the state of one call to Run.
type daemon struct {
	cfg    Config
	broker *node.Broker
	// authRequired is true if clients must use TLS and authenticate with guard.
	authRequired bool
	guard        *authz.Guard
	// catalogSynced is true once this node has caught up with the catalog.
	catalogSynced atomic.Bool
	certs         *tlsconf.Certificates
	// provider is nil if no identity provider is configured.
	provider *oidc.Provider
	// connections is the maximum number of client connections, summed over all ports.
	connections int
	// redisStartup is set before any server runs.
	redisStartup redisStartup
	// cancel stops the daemon's background goroutines.
	cancel context.CancelFunc

	nativeListener, httpListener, redisListener, peerListener net.Listener
	// kafkaListeners is indexed by api.KafkaListener.
	kafkaListeners [2]net.Listener

	clients *api.Clients
	service *api.Service

	native  *native.Server
	http    *httpfront.Server
	redis   *redis.Server
	kafka   *kafka.Server
	workers sync.WaitGroup
	// failed receives the servers' errors. It is buffered so that no server blocks.
	failed chan error
}

func (d *daemon) listen() (err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, d.closeListeners())
		}
	}()
	if d.nativeListener, err = d.cfg.OpenListener(d.cfg.Listen); err != nil {
		return err
	}
	if d.cfg.HTTP != "" {
		if d.httpListener, err = d.cfg.OpenListener(d.cfg.HTTP); err != nil {
			return err
		}
	}
	if d.cfg.Redis != "" {
		if d.redisListener, err = d.cfg.OpenListener(d.cfg.Redis); err != nil {
			return err
		}
	}
	if err := d.listenKafka(); err != nil {
		return err
	}
	if c := d.cfg.Cluster; c != nil {
		secure, err := needsTLS(&d.cfg, c.Peer)
		if err != nil {
			return err
		}
		if d.peerListener, err = d.cfg.OpenListener(c.Peer); err != nil {
			return err
		}
		d.cfg.Node.Cluster = &node.ClusterConfig{
			Name: c.Name, Listener: d.peerListener, Join: c.Join, Secret: c.Secret, Secure: secure || c.Secure, Dial: c.Dial, Level: c.Level,
			FoundWith: c.FoundWith, FoundAfter: membership.DefaultFoundAfter, ReadSecrets: c.ReadSecrets,
			Peer: d.advertisedAddr(d.peerListener, c.Peer), Client: d.advertisedAddr(d.nativeListener, d.cfg.Listen), HTTP: d.advertisedAddr(d.httpListener, d.cfg.HTTP),
		}
		d.cfg.Node.Cluster.Attributes, err = d.withKafkaAddresses(c.Attributes)
		return err
	}
	return nil
}

func (d *daemon) closeListeners() error {
	var all []error
	for _, l := range append([]net.Listener{d.nativeListener, d.httpListener, d.redisListener, d.peerListener}, d.kafkaListeners[:]...) {
		if l != nil {
			all = append(all, l.Close())
		}
	}
	return errors.Join(all...)
}
