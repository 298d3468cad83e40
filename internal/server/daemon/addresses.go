package daemon

import (
	"cmp"
	"context"
	"net"
	"os"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

// checkAddresses returns an error if an address in cfg is malformed.
func checkAddresses(cfg Config) error {
	addrs := []string{cfg.Listen}
	for _, optional := range []string{cfg.HTTP, cfg.Redis, cfg.Kafka.Listen, cfg.Kafka.ExternalListen} {
		if optional != "" {
			addrs = append(addrs, optional)
		}
	}
	if cfg.Cluster != nil {
		addrs = append(addrs, cfg.Cluster.Peer)
	}
	for _, addr := range addrs {
		if _, err := node.ListenHost(addr); err != nil {
			return err
		}
	}
	if host, _, err := net.SplitHostPort(cfg.Advertise); cfg.Advertise != "" && err == nil && host == "" {
		return status.New(status.UsageError, "advertise must include a host, got %q", cfg.Advertise)
	}
	return cfg.Kafka.check()
}

// needsTLS reports whether connections to addr must be encrypted.
func needsTLS(cfg *Config, addr string) (bool, error) {
	local, err := node.IsLoopback(addr)
	return (cfg.Secure || !local) && !cfg.Insecure, err
}

// requiresAuth reports whether clients must use TLS and authenticate, which is the case if any client listener
// needs TLS.
func requiresAuth(cfg *Config) (bool, error) {
	asked, err := needsTLS(cfg, cfg.Listen)
	for _, addr := range []string{cfg.HTTP, cfg.Redis, cfg.Kafka.Listen, cfg.Kafka.ExternalListen} {
		if err == nil && addr != "" {
			var more bool
			more, err = needsTLS(cfg, addr)
			asked = asked || more
		}
	}
	return asked && err == nil, err
}

// reportExposure determines whether other hosts can reach the broker without TLS and authentication, and
// reports that to operators through the quire_insecure metric and the node's attributes.
func reportExposure(cfg *Config) error {
	open := false
	for _, addr := range []string{cfg.Listen, cfg.HTTP, cfg.Redis, cfg.Kafka.Listen, cfg.Kafka.ExternalListen} {
		if addr == "" {
			continue
		}
		local, err := node.IsLoopback(addr)
		if err != nil {
			return err
		}
		open = open || !local && cfg.Insecure
	}
	gauge := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "quire_insecure", Help: "1 if the broker accepts remote connections without TLS or authentication.",
	})
	if err := cfg.Node.Registry.Register(gauge); err != nil {
		return err
	}
	if open {
		gauge.Set(1)
	}
	if cfg.Node.Exposed = open; open && cfg.Cluster != nil {
		cluster := *cfg.Cluster
		cluster.Attributes = catalog.WithExposed(cluster.Attributes)
		cfg.Cluster = &cluster
	}
	return nil
}

// advertisedAddr returns the address under which clients and peers should reach l. addr is the configured
// listen address. It returns "" if l is nil.
func (d *daemon) advertisedAddr(l net.Listener, addr string) string {
	if l == nil {
		return ""
	}
	host, port, err := net.SplitHostPort(l.Addr().String())
	if err != nil {
		return l.Addr().String()
	}
	if known, own := d.cfg.advertised(); known != "" {
		if l == d.nativeListener {
			port = cmp.Or(own, port)
		}
		return net.JoinHostPort(known, port)
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		return net.JoinHostPort(externalHost(), port)
	}
	if name, _, _ := net.SplitHostPort(addr); name != "" && name != "localhost" && net.ParseIP(name) == nil {
		return net.JoinHostPort(name, port) // keep the host name, whose IP address may change
	}
	return net.JoinHostPort(host, port)
}

// urlAddresses returns the broker addresses to put into a connection URL with credentials, starting with this
// node's address.
func (d *daemon) urlAddresses() string {
	return tlsconf.AddressList([]string{d.advertisedAddr(d.nativeListener, d.cfg.Listen)}, d.broker.Roster.ClientAddresses())
}

// followAddresses calls Config.AddressesChanged initially and after every change of the nodes, until ctx is
// canceled.
func (d *daemon) followAddresses(ctx context.Context) {
	for {
		_, changed := d.broker.Roster.Brokers()
		d.cfg.AddressesChanged(d.urlAddresses())
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

func (cfg *Config) advertised() (host, port string) { return splitAdvertised(cfg.Advertise) }

// splitAdvertised splits HOST or HOST:PORT. A missing component is empty.
func splitAdvertised(address string) (host, port string) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return strings.Trim(address, "[]"), ""
	}
	return host, port
}

// externalHost returns a non-loopback unicast address of this host, preferring IPv4. It falls back to the host
// name.
func externalHost() string {
	addrs, _ := net.InterfaceAddrs() // on error, fall back to the host name
	var found string
	for _, a := range addrs {
		n, ok := a.(*net.IPNet)
		if !ok || !n.IP.IsGlobalUnicast() {
			continue
		}
		if n.IP.To4() != nil {
			return n.IP.String()
		}
		found = cmp.Or(found, n.IP.String())
	}
	name, _ := os.Hostname()
	return cmp.Or(found, name, "localhost")
}

func addrOf(l net.Listener) net.Addr {
	if l == nil {
		return nil
	}
	return l.Addr()
}
