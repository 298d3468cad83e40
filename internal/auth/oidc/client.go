package oidc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/quirelog/quire/status"
)

const (
	// maxDocumentBytes limits the discovery document and the key set.
	maxDocumentBytes = 1 << 20
	maxRedirects     = 10
)

// client fetches the documents of a provider.
type client struct {
	http              *http.Client
	issuer, tokenFile string
}

// newClient reads the configured files once, so that a wrong path stops the broker at startup.
func newClient(cfg *Config) (*client, error) {
	c := &client{http: &http.Client{Transport: cfg.Transport, CheckRedirect: checkRedirect}, issuer: cfg.Issuer, tokenFile: cfg.TokenFile}
	if _, err := c.token(); err != nil {
		return nil, status.New(status.UsageError, "%w", err)
	}
	if cfg.CAFile == "" || cfg.Transport != nil {
		return c, nil
	}
	pem, err := os.ReadFile(cfg.CAFile)
	if err != nil {
		return nil, status.New(status.UsageError, "cannot read oidc-ca-file: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, status.New(status.UsageError, "oidc-ca-file %s contains no certificate in PEM format", cfg.CAFile)
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig = &tls.Config{RootCAs: roots}
	c.http.Transport = transport
	return c, nil
}

// isPrivate reports whether requests to a URL are encrypted or stay on this host.
func isPrivate(address string) bool {
	u, err := url.Parse(address)
	return err == nil && (u.Scheme == "https" || u.Scheme == "http" && u.Hostname() == "127.0.0.1")
}

// checkRedirect keeps the bearer token from following a redirect to another origin. Package http would forward it to
// subdomains, other ports and plain HTTP.
func checkRedirect(r *http.Request, via []*http.Request) error {
	if len(via) >= maxRedirects {
		return fmt.Errorf("more than %d redirects", maxRedirects)
	}
	if first := via[0].URL; r.URL.Scheme != first.Scheme || r.URL.Host != first.Host {
		r.Header.Del("Authorization")
	}
	return nil
}

// token returns the bearer token for the provider, or "" if none is configured.
func (c *client) token() (string, error) {
	if c.tokenFile == "" {
		return "", nil
	}
	b, err := os.ReadFile(c.tokenFile)
	if err != nil {
		return "", fmt.Errorf("cannot read oidc-token-file: %w", err)
	}
	token := strings.TrimSpace(string(b))
	if token == "" {
		return "", errors.New("oidc-token-file is empty")
	}
	return token, nil
}

// discover returns the URL of the provider's key set.
func (c *client) discover(ctx context.Context) (string, error) {
	var doc struct {
		Issuer  string `json:"issuer"`
		KeysURL string `json:"jwks_uri"`
	}
	if _, err := c.get(ctx, strings.TrimSuffix(c.issuer, "/")+"/.well-known/openid-configuration", &doc); err != nil {
		return "", err
	}
	if doc.Issuer != c.issuer {
		return "", fmt.Errorf("oidc-issuer is %q, but the provider reports issuer %.200q", c.issuer, doc.Issuer)
	}
	if doc.KeysURL == "" {
		return "", errors.New("the discovery document has no jwks_uri")
	}
	return doc.KeysURL, nil
}

// get decodes the JSON document at address and returns the response headers. Errors omit the response body, because
// they reach unauthenticated clients.
func (c *client) get(ctx context.Context, address string, into any) (http.Header, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	token, err := c.token()
	if err != nil {
		return nil, err
	}
	if token != "" {
		if !isPrivate(address) {
			return nil, fmt.Errorf("GET %s: refusing to send the token in oidc-token-file unencrypted: the address must use HTTPS", address)
		}
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := c.http.Do(req)
	if unknown := (x509.UnknownAuthorityError{}); errors.As(err, &unknown) {
		return nil, fmt.Errorf("%w; set oidc-ca-file to the provider's certificate authority", err)
	}
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusUnauthorized, http.StatusForbidden:
		return nil, fmt.Errorf("GET %s: status %d; set oidc-token-file to a token that may read this document", address, resp.StatusCode)
	default:
		return nil, fmt.Errorf("GET %s: status %d", address, resp.StatusCode)
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxDocumentBytes)).Decode(into); err != nil {
		return nil, fmt.Errorf("GET %s: expected a JSON document of at most %d bytes: %w", address, maxDocumentBytes, err)
	}
	return resp.Header, nil
}
