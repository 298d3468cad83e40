// Package tlsconf provides TLS for brokers and clients: certificates, trust, listeners and login throttling.
//
// Each cluster generates its own certificate authority ([Authority]), with which nodes issue their own
// certificates ([Certificates]). Clients trust a cluster by pinning the CA's public key ([Trust]). [Listen]
// detects TLS from a connection's first byte. All cryptography comes from the standard library.
package tlsconf

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"time"
)

// Authority is a cluster's certificate authority. It never expires, so a client's pin stays valid until an operator
// replaces the CA; see [Authorities].
type Authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// NewAuthority generates a CA. It uses a P-256 key, which browsers also accept.
func NewAuthority() (*Authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber: serial(),
		Subject:      pkix.Name{CommonName: "Quire cluster", Organization: []string{"Quire"}},
		// NotBefore is far in the past to tolerate wrong clocks. This NotAfter means "no expiry" (RFC 5280,
		// 4.1.2.5).
		NotBefore:             time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC),
		NotAfter:              time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(der)
	return &Authority{cert, key}, err
}

func serial() *big.Int {
	var b [16]byte
	_, _ = rand.Read(b[:]) // crypto/rand.Read never returns an error
	b[0] &= 0x7f
	return new(big.Int).SetBytes(b[:])
}

const (
	blockCertificate = "CERTIFICATE"
	blockKey         = "PRIVATE KEY"
)

// Certificate returns the CA certificate in PEM format.
func (a *Authority) Certificate() []byte { return PEM(a.cert) }

// PEM encodes a certificate in PEM format.
func PEM(cert *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: blockCertificate, Bytes: cert.Raw})
}

// Pin returns the fingerprint by which clients identify the CA.
func (a *Authority) Pin() string { return Pin(a.cert) }

// Encode returns the CA's certificate and private key in PEM format. The result is secret: it allows
// impersonating any node of the cluster.
func (a *Authority) Encode() ([]byte, error) {
	key, err := x509.MarshalPKCS8PrivateKey(a.key)
	return append(a.Certificate(), pem.EncodeToMemory(&pem.Block{Type: blockKey, Bytes: key})...), err
}

// DecodeAuthority parses the output of [Authority.Encode].
func DecodeAuthority(b []byte) (*Authority, error) {
	first, rest := pem.Decode(b)
	second, _ := pem.Decode(rest)
	if first == nil || second == nil || first.Type != blockCertificate || second.Type != blockKey {
		return nil, errors.New("the cluster CA must be a PEM certificate followed by its private key")
	}
	cert, err := x509.ParseCertificate(first.Bytes)
	if err != nil {
		return nil, fmt.Errorf("parse cluster CA certificate: %w", err)
	}
	key, err := x509.ParsePKCS8PrivateKey(second.Bytes)
	if err != nil {
		return nil, fmt.Errorf("parse cluster CA key: %w", err)
	}
	own, ok := key.(*ecdsa.PrivateKey)
	if !ok || !own.PublicKey.Equal(cert.PublicKey) {
		return nil, errors.New("the cluster CA key does not match its certificate")
	}
	return &Authority{cert, own}, nil
}

// Pin returns the SHA-256 fingerprint of a certificate's public key, in URL-safe base64.
func Pin(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// Validity periods of a node certificate.
const (
	// Lifetime is how long a certificate is valid, and RenewAfter is the age at which it is replaced.
	Lifetime   = 30 * 24 * time.Hour
	RenewAfter = 10 * 24 * time.Hour
	// skew is how far certificates are backdated, to tolerate clients whose clocks are behind.
	skew = 24 * time.Hour
)

// issue generates a key and a certificate for hosts, which may be DNS names or IP addresses.
func (a *Authority) issue(hosts []string, now time.Time) (*x509.Certificate, *ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{
		SerialNumber: serial(),
		Subject:      pkix.Name{CommonName: "Quire node"},
		NotBefore:    now.Add(-skew),
		NotAfter:     now.Add(Lifetime),
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, h)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, key.Public(), a.key)
	if err != nil {
		return nil, nil, err
	}
	cert, err := x509.ParseCertificate(der)
	return cert, key, err
}
