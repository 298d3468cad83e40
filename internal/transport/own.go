package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"os"
	"time"

	"github.com/quirelog/quire/status"
)

// Files are certificates of somebody else's authority, such as a company's, for clients that trust that.
type Files struct {
	// Cert and Key are a certificate, with those between it and its authority, and its key.
	Cert, Key string
	// ClientCA are the authorities of clients that log in by a certificate.
	ClientCA string
}

// ownCertificate is what the files had when they were read last.
type ownCertificate struct {
	tls.Certificate
	read []byte
}

const (
	// lookAgain is how often the files are read: Kubernetes changes links, which nobody is told of.
	lookAgain = 10 * time.Second
	// warnBefore is how long before its end a certificate is warned of, once a day.
	warnBefore = 14 * 24 * time.Hour
)

// Load reads the files. What it has shown before stays when they cannot be read.
func (c *Certificates) Load(f Files) error {
	if f.ClientCA != "" {
		text, err := os.ReadFile(f.ClientCA)
		pool := x509.NewCertPool()
		if err != nil {
			return status.New(status.UsageError, "cannot read tls-client-ca: %w", err)
		}
		if !pool.AppendCertsFromPEM(text) {
			return status.New(status.UsageError, "tls-client-ca %s has no certificate in PEM", f.ClientCA)
		}
		cfg := c.Config()
		cfg.GetConfigForClient, cfg.ClientCAs, cfg.ClientAuth = nil, pool, tls.VerifyClientCertIfGiven
		c.clients.Store(cfg)
	}
	if f.Cert == "" && f.Key == "" {
		return nil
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
	if now := c.own.Load(); now != nil && bytes.Equal(now.read, read) {
		return nil
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return status.New(status.UsageError, "tls-cert %s and tls-key %s do not fit: %w", f.Cert, f.Key, err)
	}
	c.own.Store(&ownCertificate{pair, read})
	return nil
}

// Expires is when the certificate of the files ends, zero if there is none.
func (c *Certificates) Expires() time.Time {
	if own := c.own.Load(); own != nil {
		return own.Leaf.NotAfter
	}
	return time.Time{}
}

// fault says what is wrong with the dates of the certificate of the files, if anything is.
func (c *Certificates) fault() string {
	switch own, now := c.own.Load(), c.clock(); {
	case own == nil:
	case now.Before(own.Leaf.NotBefore):
		return "the certificate is not valid yet, and clients refuse it"
	case now.After(own.Leaf.NotAfter):
		return "the certificate has expired, and clients refuse it"
	case now.Add(warnBefore).After(own.Leaf.NotAfter):
		return "the certificate ends soon, and clients will not take it any more"
	}
	return ""
}

// Follow reads the files again and again, and warns of what is wrong with them, until ctx ends.
func (c *Certificates) Follow(ctx context.Context, f Files, log *slog.Logger) {
	ticker := time.NewTicker(lookAgain)
	defer ticker.Stop()
	var told string
	var warned time.Time
	for {
		if fault := c.fault(); fault != "" && c.clock().Sub(warned) >= 24*time.Hour {
			warned = c.clock()
			log.Warn(fault, "file", f.Cert, "ends", c.Expires())
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		before := c.own.Load()
		err := c.Load(f)
		switch {
		case err != nil && err.Error() != told:
			told = err.Error()
			log.Warn("the certificates of today stay in use", "err", err)
		case err == nil && c.own.Load() != before:
			told = ""
			log.Info("there is a new certificate", "file", f.Cert, "ends", c.Expires())
		}
	}
}

// Claim is what a client says of itself, or somebody else of it.
type Claim struct {
	// Login is NAME.TOKEN, or empty.
	Login string
	// ReadToken replaces Login and Names if it is set. Only the HTTP server accepts one.
	ReadToken string
	// Names are those of its certificate.
	Names []string
	// From is its address.
	From string
}

// Names are those under which a client may log in by its certificate, the most telling first; none without one of an
// authority that counts.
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
