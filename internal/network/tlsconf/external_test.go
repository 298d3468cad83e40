package tlsconf

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/status"
)

// company is an external CA, unrelated to the cluster's.
type company struct {
	*Authority
	t *testing.T
}

// issue returns a certificate and its key in PEM format.
func (c company) issue(name string, ends time.Time) (cert, key []byte) {
	c.t.Helper()
	_, own, err := c.Authority.issue(nil, time.Now())
	if err != nil {
		c.t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: serial(), Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, NotAfter: ends,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, c.cert, own.Public(), c.key)
	if err != nil {
		c.t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: blockCertificate, Bytes: der}), keyPEM(c.t, own)
}

func keyPEM(t *testing.T, key *ecdsa.PrivateKey) []byte {
	t.Helper()
	b, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: blockKey, Bytes: b})
}

func write(t *testing.T, path string, b []byte) {
	t.Helper()
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

// Certificates are reloaded after the directory's symlink is swapped, which is how Kubernetes updates a secret.
func TestExternalCertificateIsReloaded(t *testing.T) {
	a, acme, dir := authority(t), company{authority(t), t}, t.TempDir()
	files := Files{Cert: filepath.Join(dir, "now", "tls.crt"), Key: filepath.Join(dir, "now", "tls.key")}
	put := func(version string, cert, key []byte) {
		t.Helper()
		if err := os.Mkdir(filepath.Join(dir, version), 0o700); err != nil {
			t.Fatal(err)
		}
		write(t, filepath.Join(dir, version, "tls.crt"), cert)
		write(t, filepath.Join(dir, version, "tls.key"), key)
		if err := os.Symlink(version, filepath.Join(dir, "next")); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(filepath.Join(dir, "next"), filepath.Join(dir, "now")); err != nil {
			t.Fatal(err)
		}
	}
	c := NewCertificates(time.Now)
	c.SetAuthority(a)
	if err := c.Load(files); status.CodeOf(err) != status.UsageError {
		t.Errorf("Load of missing files = %v, want usage_error", err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(acme.cert)
	shows := func() (ends time.Time) {
		t.Helper()
		client := &tls.Config{RootCAs: roots, ServerName: "quire.acme.example", VerifyConnection: func(s tls.ConnectionState) error {
			ends = s.PeerCertificates[0].NotAfter
			return nil
		}}
		if err := shake(t, c.Config(), client); err != nil {
			t.Error(err)
		}
		// Clients that pin the cluster's CA are unaffected.
		if err := shake(t, c.Config(), Trust(a.Pin(), time.Now)); err != nil {
			t.Error(err)
		}
		return ends
	}
	for i, days := range []int{10, 100} {
		ends := time.Now().Add(time.Duration(days) * 24 * time.Hour).UTC().Truncate(time.Second)
		cert, key := acme.issue("quire.acme.example", ends)
		put([]string{"a", "b"}[i], cert, key)
		if err := c.Load(files); err != nil {
			t.Fatal(err)
		}
		if got := shows(); !got.Equal(ends) || !c.Expires().Equal(ends) {
			t.Errorf("served certificate expires at %v, Expires() = %v, want %v", got, c.Expires(), ends)
		}
	}
	before := shows()
	cert, _ := acme.issue("quire.acme.example", time.Now())
	_, key := acme.issue("quire.acme.example", time.Now())
	put("c", cert, key) // the key does not match the certificate
	if err := c.Load(files); status.CodeOf(err) != status.UsageError {
		t.Errorf("Load with a mismatched key = %v, want usage_error", err)
	}
	if got := shows(); !got.Equal(before) {
		t.Error("last valid certificate is no longer served")
	}
}

func TestNamesRequireCertificateFromClientCA(t *testing.T) {
	a, acme, other := authority(t), company{authority(t), t}, company{authority(t), t}
	path := filepath.Join(t.TempDir(), "ca.pem")
	write(t, path, acme.Certificate())
	c := NewCertificates(time.Now)
	c.SetAuthority(a)
	if err := c.Load(Files{ClientCA: path}); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		of   *company
		ends time.Duration
		want []string
		ok   bool
	}{{nil, 0, nil, true}, {&acme, time.Hour, []string{"shop", "shop"}, true}, {&other, time.Hour, nil, false}, {&acme, -time.Hour, nil, false}} {
		client := Trust(a.Pin(), time.Now)
		if tt.of != nil {
			cert, key := tt.of.issue("shop", time.Now().Add(tt.ends))
			pair, err := tls.X509KeyPair(cert, key)
			if err != nil {
				t.Fatal(err)
			}
			client.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
		}
		l, addr := listen(t, c.Config())
		go func() {
			if nc, err := tls.Dial("tcp", addr, client); err == nil {
				_, _ = nc.Read(make([]byte, 1))
			}
			_ = l.Close()
		}()
		nc, err := l.Accept()
		if (err == nil) != tt.ok {
			t.Errorf("%+v: %v", tt, err)
		}
		if err != nil {
			continue
		}
		state := nc.(*tls.Conn).ConnectionState()
		if got := Names(&state); !slices.Equal(got, tt.want) {
			t.Errorf("%+v has the names %q", tt, got)
		}
		_ = nc.Close()
	}
}
