package tlsconf

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/network/eventloop"
)

// Certificates are verified only in the handshake. So that withdrawing a CA also affects the connections that are
// open, Certificates remembers for each connection of a listener which CA it relies on.

// trackedConn is what a connection's handshake relied on.
type trackedConn struct {
	// issuer is the pin of the CA that signed the server's certificate, or "" for an external certificate.
	issuer string
	// client is the chain that the client presented, and verified the time at which it was accepted.
	client   []*x509.Certificate
	verified time.Time
}

// configFor returns the configuration for one handshake, and tracks its connection. The parent has the keys for
// session tickets.
func (c *Certificates) configFor(hello *tls.ClientHelloInfo, parent *tls.Config) (*tls.Config, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	cert, issuer, err := c.choose(hello)
	if err != nil {
		return nil, err
	}
	cfg, conn := baseConfig(), c.track(hello.Conn, issuer)
	cfg.Certificates = []tls.Certificate{*cert}
	// A resumed session skips the certificates, so a ticket is valid only while the same ones would be used.
	tag := []byte(issuer)
	if cas := c.clientCAs; cas != nil {
		cfg.ClientCAs, cfg.ClientAuth, tag = cas.pool, tls.VerifyClientCertIfGiven, append(tag, cas.digest[:]...)
		cfg.VerifyConnection = func(s tls.ConnectionState) error { return c.admitClient(conn, s.PeerCertificates, cas) }
	}
	cfg.WrapSession = func(cs tls.ConnectionState, s *tls.SessionState) ([]byte, error) {
		s.Extra = [][]byte{tag}
		return parent.EncryptTicket(cs, s)
	}
	cfg.UnwrapSession = func(ticket []byte, cs tls.ConnectionState) (*tls.SessionState, error) {
		s, err := parent.DecryptTicket(ticket, cs)
		if s == nil || !slices.EqualFunc(s.Extra, [][]byte{tag}, bytes.Equal) {
			return nil, err
		}
		return s, nil
	}
	return cfg, nil
}

// track registers a connection until it is closed. It ignores one that is not from this package, whose end it would
// not notice. c.mu must be held.
func (c *Certificates) track(nc net.Conn, issuer string) *trackedConn {
	conn := &trackedConn{issuer: issuer}
	stall, ok := nc.(*eventloop.StallConn)
	if !ok {
		return conn
	}
	if p, ok := stall.Conn.(*peekedConn); ok {
		c.conns[p] = conn
		p.tracker.Store(c)
	}
	return conn
}

func (c *Certificates) untrack(p *peekedConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.conns, p)
}

// admitClient records a client's chain, which package tls has verified against the given CAs.
func (c *Certificates) admitClient(conn *trackedConn, chain []*x509.Certificate, verifiedBy *clientCAs) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	conn.client, conn.verified = chain, time.Now()
	if c.clientCAs != verifiedBy && !c.clientCAs.accepts(conn) {
		return errors.New("the CA of the client's certificate was withdrawn during the handshake")
	}
	return nil
}

// accepts reports whether the connection has no client certificate, or one from these CAs.
func (cas *clientCAs) accepts(conn *trackedConn) bool {
	if len(conn.client) == 0 {
		return true
	}
	between := x509.NewCertPool()
	for _, cert := range conn.client[1:] {
		between.AddCert(cert)
	}
	_, err := conn.client[0].Verify(x509.VerifyOptions{
		Roots: cas.pool, Intermediates: between, CurrentTime: conn.verified, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	return err == nil
}

// closeWhere closes the tracked connections that match. It calls match without c.mu, which must not be held.
func (c *Certificates) closeWhere(match func(*trackedConn) bool) {
	c.mu.Lock()
	conns := make(map[*peekedConn]trackedConn, len(c.conns))
	for p, conn := range c.conns {
		conns[p] = *conn
	}
	c.mu.Unlock()
	for p, conn := range conns {
		if match(&conn) {
			_ = p.Close() // the server notices it at its next read or write
		}
	}
}

// StandbyClients returns the sorted addresses of the connections whose certificate is from Authorities.Standby.
// Withdrawing that CA would close them.
func (c *Certificates) StandbyClients() (addrs []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	standby := c.authorities.Standby()
	if standby == nil {
		return nil
	}
	pin := standby.Pin()
	for p, conn := range c.conns {
		if conn.issuer == pin {
			addrs = append(addrs, p.RemoteAddr().String())
		}
	}
	slices.Sort(addrs)
	return addrs
}
