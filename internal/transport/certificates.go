package transport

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

// Certificates are those that a node shows. It issues them to itself when a client comes, for the name and the
// address by which the client has found it, so that no name of a balancer is forgotten, and a new one before
// the old one is anywhere near its end. Nothing has to run for that.
type Certificates struct {
	clock func() time.Time
	hosts []string

	// own are those of the configuration, nil for none.
	own atomic.Pointer[ownCertificate]
	// clients is for servers whose clients may log in by a certificate, nil if they may not.
	clients atomic.Pointer[tls.Config]

	mu        sync.Mutex
	authority *Authority
	// issued are those in use, by their hosts.
	issued map[string]*issued
}

type issued struct {
	tls.Certificate
	renew time.Time
}

// maxIssued bounds the certificates that are kept. Who asks for more names gets one for each.
const maxIssued = 100

// NewCertificates has none before Use. clock tells the time. Each also names the hosts: a client does not
// say which address it has dialed, and behind NAT that is none of the node.
func NewCertificates(clock func() time.Time, hosts ...string) *Certificates {
	return &Certificates{clock: clock, hosts: hosts, issued: map[string]*issued{}}
}

// Use has the certificates issued by an authority from now on.
func (c *Certificates) Use(a *Authority) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.authority = a
	clear(c.issued)
}

// Config is the configuration of a server that shows them.
func (c *Certificates) Config() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12, GetCertificate: c.get,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return c.clients.Load(), nil },
		// Batches are large, and nobody draws a page of their first bytes.
		DynamicRecordSizingDisabled: true,
	}
}

var errNoAuthority = errors.New("the cluster has no authority yet")

func (c *Certificates) get(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	if own := c.own.Load(); own != nil && !slices.Contains(hello.SupportedProtos, protocol) {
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
	// The authority comes along: a client that has only its pin finds it there.
	one := &issued{tls.Certificate{Certificate: [][]byte{leaf.Raw, c.authority.cert.Raw}, PrivateKey: key, Leaf: leaf}, now.Add(RenewAfter)}
	if len(c.issued) >= maxIssued {
		clear(c.issued)
	}
	c.issued[name] = one
	return &one.Certificate, nil
}
