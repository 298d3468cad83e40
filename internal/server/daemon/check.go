package daemon

import (
	"time"

	"github.com/quirelog/quire/internal/auth/oidc"
	"github.com/quirelog/quire/internal/network/tlsconf"
	httpfront "github.com/quirelog/quire/internal/server/http"
)

// Check returns an error if a value in cfg is malformed, or if a certificate or token file that it names is unusable.
// It only reads files: it opens no socket, resolves no host name and creates nothing. Run calls it first.
func Check(cfg Config) error {
	if err := checkAddresses(cfg); err != nil {
		return err
	}
	if cfg.usesProvider() {
		if _, err := oidc.New(cfg.Provider); err != nil {
			return err
		}
	}
	if err := tlsconf.NewCertificates(time.Now).Load(cfg.Certificates); err != nil {
		return err
	}
	if cfg.HTTP == "" {
		return nil
	}
	return httpfront.CheckHostsAndOrigins(cfg.HTTPHosts, cfg.HTTPOrigins)
}

// usesProvider reports whether an identity provider is configured.
func (cfg *Config) usesProvider() bool {
	return cfg.Provider.Issuer != "" || cfg.Provider.Audience != ""
}
