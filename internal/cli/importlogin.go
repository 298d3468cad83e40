package cli

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/quirelog/quire/internal/cli/kafkaimport"
	"github.com/quirelog/quire/internal/network/tlsconf"
)

// The two functions in this file have no input in common, so that neither cluster can receive the other's credentials.

// passwordVariable holds the password for the source. There is no flag, because all users of a host can see arguments.
const passwordVariable = "KAFKA_PASSWORD"

// sourceFlags holds the flags that say how to reach the source of an import.
type sourceFlags struct {
	addresses                     []string
	tls                           bool
	caFile, certFile, keyFile     string
	mechanism, user, passwordFile string
}

func (f *sourceFlags) add(flags *pflag.FlagSet) {
	flags.StringSliceVar(&f.addresses, "from", nil, "`HOST:PORT` of one or more brokers of the source")
	flags.BoolVar(&f.tls, "tls", false, "connect to the source with TLS, which the other --tls flags imply")
	flags.StringVar(&f.caFile, "tls-ca", "", "PEM `FILE` with the source's CA (default: the system's)")
	flags.StringVar(&f.certFile, "tls-cert", "", "PEM `FILE` with a client certificate for the source")
	flags.StringVar(&f.keyFile, "tls-key", "", "PEM `FILE` with the key of that certificate (default: the same file)")
	flags.StringVar(&f.mechanism, "sasl", "", "`MECHANISM` for logging in to the source: plain, scram-sha-256 or scram-sha-512")
	flags.StringVar(&f.user, "sasl-user", "", "user `NAME` at the source")
	flags.StringVar(&f.passwordFile, "sasl-password-file", "", "`FILE` with the password; overrides "+passwordVariable)
}

func (a *app) sourceEndpoint(f *sourceFlags) (e kafkaimport.Endpoint, err error) {
	e = kafkaimport.Endpoint{Addresses: f.addresses, Mechanism: f.mechanism, User: f.user, Timeout: a.timeout}
	for _, address := range f.addresses {
		if strings.ContainsAny(address, "@/") { // it may be a URL with a token, which must not be looked up or printed
			return e, usage("--from must be HOST:PORT, without a scheme or credentials")
		}
	}
	if e.TLS, err = f.tlsConfig(); err != nil {
		return e, err
	}
	if f.mechanism == "" {
		if f.user != "" || f.passwordFile != "" {
			return e, usage("--sasl-user and --sasl-password-file need --sasl")
		}
		return e, nil
	}
	if e.Password = a.getenv(passwordVariable, ""); f.passwordFile != "" {
		if e.Password, err = readSecretFile("--sasl-password-file", f.passwordFile); err != nil {
			return e, err
		}
	}
	if e.User == "" || e.Password == "" {
		return e, usage("--sasl needs --sasl-user, and a password in --sasl-password-file or %s", passwordVariable)
	}
	return e, nil
}

// tlsConfig returns nil if no flag asks for TLS.
func (f *sourceFlags) tlsConfig() (*tls.Config, error) {
	if !f.tls && f.caFile == "" && f.certFile == "" && f.keyFile == "" {
		return nil, nil
	}
	cfg := &tls.Config{MinVersion: tls.VersionTLS12}
	if f.caFile != "" {
		pem, err := os.ReadFile(f.caFile)
		if err != nil {
			return nil, usage("cannot read --tls-ca: %w", err)
		}
		if cfg.RootCAs = x509.NewCertPool(); !cfg.RootCAs.AppendCertsFromPEM(pem) {
			return nil, usage("--tls-ca %s contains no certificate in PEM format", f.caFile)
		}
	}
	if f.certFile == "" && f.keyFile != "" {
		return nil, usage("--tls-key needs --tls-cert")
	}
	if f.certFile != "" {
		cert, err := tls.LoadX509KeyPair(f.certFile, cmp.Or(f.keyFile, f.certFile))
		if err != nil {
			return nil, usage("cannot load --tls-cert and --tls-key: %w", err)
		}
		cfg.Certificates = []tls.Certificate{cert}
	}
	return cfg, nil
}

// kafkaPortEndpoint returns the endpoint of Quire's Kafka port. It has the pin and the login of the native connection, and no
// login without TLS.
func (a *app) kafkaPortEndpoint(address string) (kafkaimport.Endpoint, error) {
	e := kafkaimport.Endpoint{Addresses: []string{address}, Timeout: a.timeout}
	native, err := a.address()
	if err != nil || !strings.HasPrefix(native, tlsconf.Scheme) {
		return e, err
	}
	u, err := tlsconf.ParseURL(native)
	if token := a.getenv("QUIRE_TOKEN", ""); err == nil && token != "" {
		u.Login, err = expandFileArg(token)
	}
	if e.TLS = u.TLS; u.Login != "" {
		e.Mechanism, e.User, e.Password = "PLAIN", "default", u.Login
	}
	return e, err
}
