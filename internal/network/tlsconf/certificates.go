package tlsconf

import (
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Certificates provides a node's server certificates. It issues them on demand during the handshake, for the
// name and address that the client connected to, so load balancer names need no configuration. Renewal also
// happens on demand, long before expiry, and needs no background goroutine.
type Certificates struct {
	clock func() time.Time
	hosts []string

	// external is the certificate loaded from Files, or nil if none is configured.
	external atomic.Pointer[externalCert]
	stale    atomic.Bool

	mu          sync.Mutex
	authorities Authorities
	changed     chan struct{}
	// clientCAs is nil if client certificates are not enabled.
	clientCAs *clientCAs
	// issued caches the current certificates.
	issued map[issuedKey]*issuedCert
	conns  map[*peekedConn]*trackedConn
}

type issuedKey struct {
	authority *Authority
	bridged   bool
	hosts     string
}

type issuedCert struct {
	tls.Certificate
	renew time.Time
}

// maxIssued limits the certificate cache, which is cleared when it is full.
const maxIssued = 100

// NewCertificates returns a Certificates that can issue certificates once SetAuthority has been called. Every
// certificate is also valid for the given host names and addresses. They are needed because a client does not
// send the IP address that it dialed, and behind NAT that is not one of the node's own addresses.
func NewCertificates(clock func() time.Time, hosts ...string) *Certificates {
	return &Certificates{
		clock: clock, hosts: hosts, changed: make(chan struct{}), issued: map[issuedKey]*issuedCert{}, conns: map[*peekedConn]*trackedConn{},
	}
}

// SetAuthority makes a the only CA; see SetAuthorities.
func (c *Certificates) SetAuthority(a *Authority) { c.SetAuthorities(Authorities{Current: a}) }

// SetAuthorities sets the CAs that sign certificates from now on, and closes the connections whose certificate is from
// any other. Calls must not be concurrent.
func (c *Certificates) SetAuthorities(a Authorities) {
	c.mu.Lock()
	same := a.ID() == c.authorities.ID()
	if !same {
		c.authorities = a
		clear(c.issued)
		close(c.changed)
		c.changed = make(chan struct{})
	}
	c.mu.Unlock()
	if !same {
		c.closeWhere(func(conn *trackedConn) bool { return conn.issuer != "" && !a.Has(conn.issuer) })
	}
}

// Authorities returns the CAs, and a channel that is closed when they change.
func (c *Certificates) Authorities() (Authorities, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.authorities, c.changed
}

// SetStale sets whether the CA may have been replaced without this node's knowledge, as after a restart. If so, the
// handshake of a client that names an unknown pin is aborted. The client then tries again, whereas a certificate from
// another CA would make it give up.
func (c *Certificates) SetStale(stale bool) { c.stale.Store(stale) }

// Config returns a TLS server configuration that presents these certificates.
func (c *Certificates) Config() *tls.Config {
	cfg := baseConfig()
	cfg.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) { return c.configFor(hello, cfg) }
	return cfg
}

func baseConfig() *tls.Config {
	// Small initial TLS records help browsers render early, but only slow down large batches.
	return &tls.Config{MinVersion: tls.VersionTLS12, DynamicRecordSizingDisabled: true}
}

var (
	errNoAuthority = errors.New("the cluster has no certificate authority yet")
	errStale       = errors.New("this node does not know the client's CA, and has not caught up with the cluster yet")
)

// choose returns the certificate for a client and the pin of its issuer, which is "" for the external certificate. c.mu
// must be held.
func (c *Certificates) choose(hello *tls.ClientHelloInfo) (_ *tls.Certificate, issuer string, err error) {
	if own := c.external.Load(); own != nil && !slices.Contains(hello.SupportedProtos, protocol) {
		return &own.Certificate, "", nil
	}
	all := c.authorities.All()
	named := slices.IndexFunc(all, func(a *Authority) bool { return slices.Contains(hello.SupportedProtos, pinProtocol(a.Pin())) })
	switch {
	case len(all) == 0:
		return nil, "", errNoAuthority
	case named < 0 && c.stale.Load() && slices.ContainsFunc(hello.SupportedProtos, isPinProtocol):
		return nil, "", errStale
	}
	authority := all[max(named, 0)]
	cert, err := c.certificate(authority, named < 0 && c.authorities.Switched, c.hostsFor(hello))
	return cert, authority.Pin(), err
}

// hostsFor returns the names and addresses for which a client's certificate must be valid.
func (c *Certificates) hostsFor(hello *tls.ClientHelloInfo) []string {
	hosts := []string{"localhost", "127.0.0.1", "::1"}
	more := append([]string{strings.ToLower(hello.ServerName)}, c.hosts...)
	if hello.Conn != nil {
		host, _, _ := net.SplitHostPort(hello.Conn.LocalAddr().String())
		more = append(more, host)
	}
	for _, h := range more {
		if h != "" && !slices.Contains(hosts, h) {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// certificate returns a certificate from the given CA. If bridged is set, its chain leads to the previous CA too. c.mu
// must be held.
func (c *Certificates) certificate(a *Authority, bridged bool, hosts []string) (*tls.Certificate, error) {
	now, key := c.clock(), issuedKey{a, bridged, strings.Join(hosts, " ")}
	if known := c.issued[key]; known != nil && now.Before(known.renew) {
		return &known.Certificate, nil
	}
	leaf, private, err := a.issue(hosts, now)
	// Include the CA certificate in the chain, because a client may have only its pin.
	rest := [][]byte{a.cert.Raw}
	if err == nil && bridged {
		rest, err = c.authorities.bridge()
	}
	if err != nil {
		return nil, err
	}
	one := &issuedCert{tls.Certificate{Certificate: append([][]byte{leaf.Raw}, rest...), PrivateKey: private, Leaf: leaf}, now.Add(RenewAfter)}
	if len(c.issued) >= maxIssued {
		clear(c.issued)
	}
	c.issued[key] = one
	return &one.Certificate, nil
}
