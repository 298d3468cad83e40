package tlsconf

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/status"
)

// Scheme is the prefix of a cluster's connection URL.
const Scheme = "quire://"

// URL returns a connection URL with everything a client needs: its login, the broker addresses and the pin of
// the cluster's CA.
func URL(login, addrs, pin string) string {
	return Scheme + url.PathEscape(login) + "@" + addrs + "?pin=" + pin
}

// CheckPin returns an error if pin is not a well-formed CA fingerprint.
func CheckPin(pin string) error {
	if b, err := base64.RawURLEncoding.DecodeString(pin); err != nil || len(b) != 32 {
		return status.New(status.InvalidArgument, "the certificate pin in the URL is invalid or truncated: expected 43 base64url characters, got %d", len(pin))
	}
	return nil
}

// protocol is the ALPN protocol offered by clients that pin the cluster's CA. Other clients get the external
// certificate, if one is configured.
const protocol = "quire"

// A client names its pin in a second ALPN protocol. While the CA is being replaced, a node then presents a certificate
// that the client trusts, and knows which clients still have the old pin.
const (
	pinProtocolPrefix = "quire-pin-"
	pinProtocolLength = 12
)

func pinProtocol(pin string) string {
	return pinProtocolPrefix + pin[:min(len(pin), pinProtocolLength)]
}

func isPinProtocol(name string) bool { return strings.HasPrefix(name, pinProtocolPrefix) }

// Trust returns a TLS client configuration that trusts only the CA with the given pin. Host names are not
// checked, because only the cluster's nodes have certificates from that CA.
func Trust(pin string, clock func() time.Time) *tls.Config {
	return &tls.Config{
		MinVersion:                  tls.VersionTLS13,
		NextProtos:                  []string{protocol, pinProtocol(pin)},
		DynamicRecordSizingDisabled: true,
		// VerifyConnection verifies the chain against the pin instead of the system roots.
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			return verify(s.PeerCertificates, pin, clock())
		},
	}
}

func verify(chain []*x509.Certificate, pin string, now time.Time) error {
	at := slices.IndexFunc(chain, func(c *x509.Certificate) bool { return Pin(c) == pin })
	if at < 0 {
		return status.New(status.Untrusted, "the server's certificate is not from the CA pinned in the URL: the server belongs to another cluster, or the connection is intercepted; if the cluster's CA was replaced, get the new pin from an administrator")
	}
	roots, between := x509.NewCertPool(), x509.NewCertPool()
	roots.AddCert(chain[at])
	for _, c := range chain[1:] {
		between.AddCert(c)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: between, CurrentTime: now})
	return Explain(err)
}

// Explain converts a certificate verification error to a readable status.Untrusted error. It returns other
// errors unchanged.
func Explain(err error) error {
	var (
		invalid   x509.CertificateInvalidError
		name      x509.HostnameError
		authority x509.UnknownAuthorityError
	)
	switch {
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return status.New(status.Untrusted, "the server's certificate is only valid from %s to %s: a clock is wrong, or the certificate was not renewed",
			invalid.Cert.NotBefore.UTC().Format(time.DateTime), invalid.Cert.NotAfter.UTC().Format(time.DateTime))
	case errors.As(err, &name), errors.As(err, &authority), errors.As(err, &invalid):
		return status.New(status.Untrusted, "cannot verify the server's certificate: %w", err)
	}
	return err
}
