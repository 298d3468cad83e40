package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

// parseURL applies the credentials and pin of quire://NAME.TOKEN@HOST:PORT,…?pin=PIN to cfg and returns the
// addresses. Its errors do not quote the URL, which contains a secret.
func (cfg *config) parseURL(text string) (addrs string, err error) {
	u, err := tlsconf.ParseURL(text)
	if err != nil {
		return "", err
	}
	if u.HasLogin {
		if _, _, err := acl.ParseCredential(u.Login); err != nil {
			return "", err
		}
		cfg.login = u.Login
	}
	cfg.tls, cfg.noRouting = u.TLS, cfg.noRouting || u.NoRouting
	return u.Addresses, nil
}

// secure performs a TLS handshake on nc if the client is configured for TLS.
func (cfg *config) secure(ctx context.Context, nc net.Conn, addr string) (net.Conn, error) {
	if cfg.tls == nil {
		return nc, nil
	}
	own := cfg.tls
	if cfg.certificate != nil {
		own = own.Clone()
		own.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cfg.certificate() }
	}
	if !own.InsecureSkipVerify { // a pinned connection verifies the pin instead of the host name
		own = own.Clone()
		own.ServerName, _, _ = net.SplitHostPort(addr)
	}
	c := tlsconf.Client(nc, own)
	err := c.HandshakeContext(ctx)
	if err == nil {
		return c, nil
	}
	_ = nc.Close()
	var strange tls.RecordHeaderError
	if errors.As(err, &strange) || errors.Is(err, io.EOF) {
		return nil, status.New(status.Unavailable, "%s does not use TLS: for a broker without TLS, use HOST:PORT instead of a quire:// URL", addr)
	}
	if told := tlsconf.Explain(err); status.CodeOf(told) != status.Internal {
		return nil, told
	}
	return nil, fmt.Errorf("TLS handshake with %s: %w", addr, err)
}
