package tlsconf

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/quirelog/quire/status"
)

// Files holds the paths of PEM files for using an external CA, such as a company's, with clients that trust it.
type Files struct {
	// Cert is the server certificate followed by any intermediates, and Key is its private key.
	Cert, Key string
	// ClientCA holds the CA certificates used to verify client certificates.
	ClientCA string
}

// externalCert is a certificate loaded from Files, with the file contents for detecting changes.
type externalCert struct {
	tls.Certificate
	read []byte
}

const (
	// reloadInterval is how often the files are reread. They are polled because Kubernetes updates them by
	// swapping symlinks, which file notifications miss.
	reloadInterval = 10 * time.Second
	// expiryWarningPeriod is how long before a certificate's expiry the daily warnings start.
	expiryWarningPeriod = 14 * 24 * time.Hour
)

// Load reads the certificate files. If the server certificate cannot be loaded, the previous one stays in use.
func (c *Certificates) Load(f Files) error {
	if f.ClientCA != "" {
		text, err := os.ReadFile(f.ClientCA)
		pool := x509.NewCertPool()
		if err != nil {
			return status.New(status.UsageError, "cannot read tls-client-ca: %w", err)
		}
		if !pool.AppendCertsFromPEM(text) {
			return status.New(status.UsageError, "tls-client-ca %s contains no certificate in PEM format", f.ClientCA)
		}
		c.setClientCAs(&clientCAs{pool, sha256.Sum256(text)})
	}
	if f.Cert == "" && f.Key == "" {
		return nil
	}
	if strings.Contains(f.Cert+f.Key, "-----BEGIN") { // reject PEM contents here, because ReadFile's error would quote the private key
		return status.New(status.UsageError, "tls-cert and tls-key must be the paths of files, not their contents")
	}
	cert, err := os.ReadFile(f.Cert)
	if err != nil {
		return status.New(status.UsageError, "cannot read tls-cert: %w", err)
	}
	key, err := os.ReadFile(f.Key)
	if err != nil {
		return status.New(status.UsageError, "cannot read tls-key: %w", err)
	}
	read := append(append(cert, '\n'), key...)
	if now := c.external.Load(); now != nil && bytes.Equal(now.read, read) {
		return nil
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return status.New(status.UsageError, "tls-cert %s and tls-key %s are not a valid key pair: %w", f.Cert, f.Key, err)
	}
	c.external.Store(&externalCert{pair, read})
	return nil
}

// clientCAs holds the CAs of Files.ClientCA, with a hash of the file for detecting changes.
type clientCAs struct {
	pool   *x509.CertPool
	digest [sha256.Size]byte
}

// setClientCAs replaces the CAs of client certificates, and closes the connections whose certificate is from none of
// the new ones.
func (c *Certificates) setClientCAs(cas *clientCAs) {
	c.mu.Lock()
	same := c.clientCAs != nil && c.clientCAs.digest == cas.digest
	if !same {
		c.clientCAs = cas
	}
	c.mu.Unlock()
	if !same {
		c.closeWhere(func(conn *trackedConn) bool { return !cas.accepts(conn) })
	}
}

// Expires returns the expiry time of the external certificate, or the zero time if there is none.
func (c *Certificates) Expires() time.Time {
	if own := c.external.Load(); own != nil {
		return own.Leaf.NotAfter
	}
	return time.Time{}
}

// validityWarning returns a warning if the external certificate is not yet valid, has expired or expires soon,
// and "" otherwise.
func (c *Certificates) validityWarning() string {
	switch own, now := c.external.Load(), c.clock(); {
	case own == nil:
	case now.Before(own.Leaf.NotBefore):
		return "TLS certificate is not valid yet; clients will reject it"
	case now.After(own.Leaf.NotAfter):
		return "TLS certificate has expired; clients will reject it"
	case now.Add(expiryWarningPeriod).After(own.Leaf.NotAfter):
		return "TLS certificate expires soon"
	}
	return ""
}

// Watch reloads the files periodically until ctx is done, and logs load errors and expiry warnings.
func (c *Certificates) Watch(ctx context.Context, f Files, log *slog.Logger) {
	ticker := time.NewTicker(reloadInterval)
	defer ticker.Stop()
	var told string
	var warned time.Time
	for {
		if fault := c.validityWarning(); fault != "" && c.clock().Sub(warned) >= 24*time.Hour {
			warned = c.clock()
			log.Warn(fault, "file", f.Cert, "ends", c.Expires())
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		before := c.external.Load()
		err := c.Load(f)
		switch {
		case err != nil && err.Error() != told:
			told = err.Error()
			log.Warn("cannot reload TLS certificates; keeping the current ones", "err", err)
		case err == nil && c.external.Load() != before:
			told = ""
			log.Info("reloaded TLS certificate", "file", f.Cert, "ends", c.Expires())
		}
	}
}

// Credentials holds the information used to authenticate a client.
type Credentials struct {
	// Login is NAME.TOKEN, or empty.
	Login string
	// ReadToken, if set, authenticates the client instead of its login or certificate. Only the HTTP server
	// accepts one.
	ReadToken string
	// Cookie is the value of a login cookie. If set, it authenticates the client instead of its login or
	// certificate.
	Cookie string
	// Proof, if set, authenticates the client instead of its login or certificate.
	Proof Proof
	// Names lists the identities in the client's verified certificate.
	Names []string
	// From is the client's network address.
	From string
}

// Proof shows that a client has a token without revealing it, as in SCRAM.
type Proof interface {
	// User returns the name that the client claims.
	User() string
	// Match returns the index of the verifier of the client's token, or -1. An empty verifier takes as long to check as
	// any other, and matches nothing.
	Match(verifiers []string) int
}

// Names returns the identities in a client's certificate, in order of preference: URIs, DNS names, email
// addresses and the common name. It returns nil if the client has no verified certificate.
func Names(s *tls.ConnectionState) (names []string) {
	if s == nil || len(s.VerifiedChains) == 0 {
		return nil
	}
	cert := s.PeerCertificates[0]
	for _, u := range cert.URIs {
		names = append(names, u.String())
	}
	names = append(append(names, cert.DNSNames...), cert.EmailAddresses...)
	return append(names, cert.Subject.CommonName)
}
