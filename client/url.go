package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

// parseURL applies the credentials and pin of quire://NAME.TOKEN@HOST:PORT,…?pin=PIN to cfg and returns the
// addresses. Its errors do not quote the URL, which contains a secret.
func (cfg *config) parseURL(text string) (addrs string, err error) {
	text = text[len(tlsconf.Scheme):]
	text, query, _ := strings.Cut(text, "?")
	if i := strings.LastIndexByte(text, '@'); i >= 0 {
		login, err := url.PathUnescape(text[:i])
		if err != nil {
			return "", invalid("credentials in the URL have invalid percent-encoding")
		}
		if _, _, err := acl.ParseCredential(login); err != nil {
			return "", err
		}
		cfg.login, text = login, text[i+1:]
	}
	options, err := url.ParseQuery(query)
	if err != nil {
		return "", invalid("URL has an invalid query string")
	}
	cfg.tls = &tls.Config{MinVersion: tls.VersionTLS12, DynamicRecordSizingDisabled: true}
	for name, values := range options {
		if name != "pin" || len(values) != 1 {
			return "", invalid("unknown or repeated URL parameter %q: only a single pin is allowed", name)
		}
		if err := tlsconf.CheckPin(values[0]); err != nil {
			return "", err
		}
		cfg.tls = tlsconf.Trust(values[0], time.Now)
	}
	return strings.TrimSuffix(text, "/"), nil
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
