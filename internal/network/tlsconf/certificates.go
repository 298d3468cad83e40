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
	// clients is the TLS configuration that verifies client certificates, or nil if they are not enabled.
	clients atomic.Pointer[tls.Config]

	mu        sync.Mutex
	authority *Authority
	// issued caches the current certificates by host list.
	issued map[string]*issuedCert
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
	return &Certificates{clock: clock, hosts: hosts, issued: map[string]*issuedCert{}}
}

// SetAuthority sets the CA that signs certificates from now on, and discards the cached ones.
func (c *Certificates) SetAuthority(a *Authority) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.authority = a
	clear(c.issued)
}

// Config returns a TLS server configuration that presents these certificates.
func (c *Certificates) Config() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12, GetCertificate: c.get,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return c.clients.Load(), nil },
		// Small initial TLS records help browsers render early, but only slow down large batches.
		DynamicRecordSizingDisabled: true,
	}
}

var errNoAuthority = errors.New("the cluster has no certificate authority yet")

func (c *Certificates) get(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	if own := c.external.Load(); own != nil && !slices.Contains(hello.SupportedProtos, protocol) {
		return &own.Certificate, nil
	}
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
	return c.certificate(hosts)
}

func (c *Certificates) certificate(hosts []string) (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, name := c.clock(), strings.Join(hosts, " ")
	if known := c.issued[name]; known != nil && now.Before(known.renew) {
		return &known.Certificate, nil
	}
	if c.authority == nil {
		return nil, errNoAuthority
	}
	leaf, key, err := c.authority.issue(hosts, now)
	if err != nil {
		return nil, err
	}
	// Include the CA certificate in the chain, because a client may have only its pin.
	one := &issuedCert{tls.Certificate{Certificate: [][]byte{leaf.Raw, c.authority.cert.Raw}, PrivateKey: key, Leaf: leaf}, now.Add(RenewAfter)}
	if len(c.issued) >= maxIssued {
		clear(c.issued)
	}
	c.issued[name] = one
	return &one.Certificate, nil
}
