package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/broker/access"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/tenants"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/authz"
	"github.com/quirelog/quire/internal/server/console"
	httpfront "github.com/quirelog/quire/internal/server/http"
	"github.com/quirelog/quire/internal/server/native"
	"github.com/quirelog/quire/internal/server/redis"
	"github.com/quirelog/quire/status"
)

// maxPortConnections limits the connections on one port.
const maxPortConnections = 10_000

// newServers creates the authentication guard and the list of clients. It implements node.Config.NewServers.
func (d *daemon) newServers(entries *access.Catalog, tenants *tenants.Tenants, clock *membership.Clock) (_ node.Servers, err error) {
	cfg := authz.Config{
		Catalog: entries, Tenants: tenants, Clock: func() time.Time { return clock.Timestamp().Time() }, Log: d.cfg.Node.Log,
		Certificates: d.certs, AuthRequired: d.authRequired,
	}
	if d.authRequired && d.cfg.Audit != "" {
		if cfg.Audit, err = authz.OpenAudit(d.cfg.Audit, d.clock(), d.cfg.Node.Log); err != nil {
			return node.Servers{}, err
		}
	}
	if d.provider != nil {
		cfg.Provider = d.provider
	}
	d.guard = authz.New(cfg)
	d.clients = api.NewClients(d.nodeName(), d.guard)
	return node.Servers{Quotas: d.guard, Clients: d.clients, Certificates: d.clients}, nil
}

// serve starts the protocol servers.
func (d *daemon) serve() error {
	d.connections = d.limitConnections()
	known := authenticator{d.guard, d.broker, &d.catalogSynced}
	service := api.Config{
		Backend: api.NodeBackend(d.broker), Guard: d.guard, Cluster: d.broker.Roster, Clients: d.clients,
		Secrets: api.NodeSecrets(d.broker), Eraser: d.broker.Eraser, Delegation: d.broker.Delegation, ViewNeedsShare: d.cfg.ViewNeedsShare,
	}
	service.HTTPAddress = d.advertisedAddr(d.httpListener, d.cfg.HTTP)
	if d.authRequired {
		service.Authenticate = known.login
	}
	d.service = api.New(service)
	for _, open := range []func(authenticator) error{d.openGuard, d.openHTTP, d.openNative, d.openRedis, d.openKafka} {
		if err := open(known); err != nil {
			d.guard.Close()
			return errors.Join(err, d.closeListeners())
		}
	}
	d.reportMemory()
	d.serveNativePort()
	if d.http != nil {
		d.run("http", func() error { return d.http.Serve(d.httpListener) })
	}
	if d.redis != nil {
		d.run("redis", func() error { return d.redis.Serve(d.redisListener) })
	}
	d.serveKafka()
	return nil
}

// nodeName returns the name of the node, which is empty on a single-node broker.
func (d *daemon) nodeName() string {
	if d.cfg.Cluster == nil {
		return ""
	}
	return d.cfg.Cluster.Name
}

// openGuard starts publishing to the audit topic and registers the guard's metrics.
func (d *daemon) openGuard(c authenticator) error {
	c.guard.PublishAudit(c.broker, d.nodeName())
	return d.cfg.Node.Registry.Register(c.guard.Metrics())
}

func (d *daemon) openHTTP(authenticator) error {
	if d.httpListener == nil {
		return nil
	}
	local, err := node.IsLoopback(d.cfg.Listen)
	if err != nil {
		return err
	}
	// Clients connect to the advertised host name, so the HTTP server must accept it in the Host header.
	hosts := append(slices.Clip(d.cfg.HTTPHosts), d.advertisedAddr(d.httpListener, d.cfg.HTTP))
	cfg := httpfront.Config{
		Service: d.service, Metrics: d.cfg.Node.Registry, Registerer: d.cfg.Node.Registry, Log: d.cfg.Node.Log,
		MaxConnections: max(min(d.connections, maxPortConnections)/4, 256), MemoryBytes: d.cfg.Node.Memory.HTTP,
		// If the native server is local only, so is the HTTP API. Other hosts can still read the metrics.
		Local: local,
		Hosts: hosts, Origins: d.cfg.HTTPOrigins, Console: console.Files,
		Ready: d.ready, InSync: d.inSyncProbe(), Active: d.broker.CheckActive,
	}
	if d.authRequired {
		cfg.Local, cfg.TLS, cfg.Throttle = false, d.certs.Config(), d.guard.Throttle()
	}
	d.http, err = httpfront.New(cfg)
	return err
}

func (d *daemon) openNative(authenticator) (err error) {
	m := d.cfg.Node.Memory
	cfg := native.Config{
		Name: d.cfg.Name, Log: d.cfg.Node.Log, Registerer: d.cfg.Node.Registry,
		MaxConnections:    min(d.connections, maxPortConnections),
		ProduceBytesInAll: m.NativeRequests, ProduceBytes: membudget.PerConnection(m.NativeRequests),
		QueuedBytesInAll: m.NativeResponses, QueuedBytes: membudget.PerConnection(m.NativeResponses),
	}
	if d.authRequired {
		d.nativeListener = d.withNativeTLS(d.nativeListener)
	}
	d.native, err = native.New(d.service, cfg)
	return err
}

func (d *daemon) openRedis(authenticator) (err error) {
	if d.redisListener == nil {
		return nil
	}
	cfg := redis.Config{
		Service: d.service, Name: d.cfg.Name, Log: d.cfg.Node.Log, Registerer: d.cfg.Node.Registry,
		MaxConnections: min(d.connections, maxPortConnections), Prefixes: d.cfg.RedisPrefixes,
	}
	if d.authRequired {
		d.redisListener = d.withTLS(d.redisListener)
	}
	d.sizeRedis(&cfg)
	if d.redis, err = redis.New(cfg); err != nil {
		return err
	}
	d.redisStartup = newRedisStartup(d.redis.Ready())
	return nil
}

// withTLS wraps ln so that its clients must use TLS. Clients that have not authenticated yet may use only half
// of the connection limit.
func (d *daemon) withTLS(ln net.Listener) net.Listener {
	return tlsconf.Listen(ln, d.certs.Config(), d.guard.Throttle(), d.connections/2)
}

// run starts one server in a goroutine and reports its error on d.failed.
func (d *daemon) run(name string, serve func() error) {
	d.workers.Go(func() {
		if err := serve(); err != nil {
			d.failed <- fmt.Errorf("serve %s: %w", name, err)
		}
	})
}

// wait blocks until the daemon must stop. It returns nil if ctx was canceled, and the failure otherwise.
func (d *daemon) wait(ctx context.Context) error {
	select {
	case <-ctx.Done():
		d.cfg.Node.Log.Info("stopping", "drain_limit", DrainTimeout)
		return nil
	case <-d.broker.Done():
		return status.New(status.StoreFailed, "the broker stopped: %w", d.broker.Err())
	case err := <-d.broker.Refused():
		return err
	case err := <-d.failed:
		return err
	}
}

// stop shuts the daemon down gracefully, giving in-flight requests up to DrainTimeout. The HTTP server reports
// that it is draining from the start, so that no new clients are sent here, but serves requests until
// the end.
//
// The broker hands its work over twice. The first time spares the clients of other nodes the wait for this one's requests.
// Those requests, a failover or a node that missed the announcement can make it a coordinator again, so only the second
// time ensures that every lease is saved.
func (d *daemon) stop() {
	ctx, cancel := context.WithTimeout(context.Background(), DrainTimeout)
	defer cancel()
	// Some requests ignore their own cancellation and wait for a quorum until the broker stops.
	overdue := time.AfterFunc(DrainTimeout+abortTimeout, d.broker.Abort)
	defer overdue.Stop()
	if d.http != nil {
		d.http.PrepareShutdown()
	}
	d.handOver(d.broker.HandOver, HandOverTimeout)
	var kafka sync.WaitGroup
	if d.kafka != nil {
		kafka.Go(func() { // beside the others, because reading what producers with acks=0 have sent can take all the time
			if err := d.kafka.Shutdown(ctx); err != nil {
				d.cfg.Node.Log.Warn("aborted in-flight kafka requests at shutdown", "err", err)
			}
		})
	}
	if d.redis != nil {
		if err := d.redis.Shutdown(ctx); err != nil {
			d.cfg.Node.Log.Warn("aborted in-flight redis commands at shutdown", "err", err)
		}
	}
	if err := d.native.Shutdown(ctx); err != nil {
		d.cfg.Node.Log.Warn("aborted in-flight native requests at shutdown", "err", err)
	}
	if d.http != nil {
		if err := d.http.Shutdown(ctx); err != nil {
			d.cfg.Node.Log.Warn("aborted in-flight http requests at shutdown", "err", err)
		}
	}
	kafka.Wait()
	d.handOver(d.broker.HandOverLast, lastHandOverTimeout)
	d.guard.Close()
	d.broker.Coordinator.Close() // here, so that the timer can abort its last writes
	d.cancel()
	d.workers.Wait()
}

// handOver calls transfer with a timeout, unless the store has failed.
func (d *daemon) handOver(transfer func(context.Context), timeout time.Duration) {
	if d.broker.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	transfer(ctx)
}
