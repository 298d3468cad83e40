// Package transport has the TLS of a broker: the authority that a cluster makes for itself, the certificates that
// its nodes issue to themselves, listeners that tell TLS by its first byte, and what a client needs to trust a
// cluster: the pin of its authority. Below that, and without it, connections are Sockets.
//
// All cryptography is that of the standard library.
package transport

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

// Authority issues certificates to the nodes of a cluster. It is made once, and does not expire: whoever has its
// pin has it for as long as the cluster lives.
type Authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// NewAuthority makes an authority. Its key is of P-256, which browsers take as well.
func NewAuthority() (*Authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber: serial(),
		Subject:      pkix.Name{CommonName: "Quire cluster", Organization: []string{"Quire"}},
		// Clocks may be wrong, and what never ends is written like this (RFC 5280, 4.1.2.5).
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
	_, _ = rand.Read(b[:]) // it never fails: it crashes the program instead
	b[0] &= 0x7f
	return new(big.Int).SetBytes(b[:])
}

const (
	blockCertificate = "CERTIFICATE"
	blockKey         = "PRIVATE KEY"
)

// Certificate is that of the authority in PEM, for programs that want it as a file.
func (a *Authority) Certificate() []byte { return PEM(a.cert) }

// PEM is a certificate as other programs read it from a file.
func PEM(cert *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: blockCertificate, Bytes: cert.Raw})
}

// Pin is what clients know the authority by.
func (a *Authority) Pin() string { return Pin(a.cert) }

// Encode gives the authority with its key in PEM. Whoever has that can pass for a node of the cluster.
func (a *Authority) Encode() ([]byte, error) {
	key, err := x509.MarshalPKCS8PrivateKey(a.key)
	return append(a.Certificate(), pem.EncodeToMemory(&pem.Block{Type: blockKey, Bytes: key})...), err
}

// DecodeAuthority reads what Encode has written.
func DecodeAuthority(b []byte) (*Authority, error) {
	first, rest := pem.Decode(b)
	second, _ := pem.Decode(rest)
	if first == nil || second == nil || first.Type != blockCertificate || second.Type != blockKey {
		return nil, errors.New("the cluster's authority is not a certificate with its key")
	}
	cert, err := x509.ParseCertificate(first.Bytes)
	if err != nil {
		return nil, fmt.Errorf("the cluster's authority: %w", err)
	}
	key, err := x509.ParsePKCS8PrivateKey(second.Bytes)
	if err != nil {
		return nil, fmt.Errorf("the cluster's authority: %w", err)
	}
	own, ok := key.(*ecdsa.PrivateKey)
	if !ok || !own.PublicKey.Equal(cert.PublicKey) {
		return nil, errors.New("the cluster's authority has the key of another one")
	}
	return &Authority{cert, own}, nil
}

// Pin names the public key of a certificate: its SHA-256 in the letters of a URL.
func Pin(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// Times of a node's certificate.
const (
	// Lifetime is how long it is valid, and RenewAfter how long it is used.
	Lifetime   = 30 * 24 * time.Hour
	RenewAfter = 10 * 24 * time.Hour
	// skew is how far the clock of a client may be behind.
	skew = 24 * time.Hour
)

// issue makes a certificate of a new key for hosts, which are names and addresses.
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
