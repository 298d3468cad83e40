package daemon

import (
	"context"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/auth/oidc"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/authz"
	"github.com/quirelog/quire/status"
)

func (d *daemon) clock() func() time.Time {
	if d.cfg.Node.Clock != nil {
		return d.cfg.Node.Clock
	}
	return time.Now
}

// initTLS sets up the node's certificates and the identity provider, if one is configured. Configured
// certificate files are watched for changes until ctx is canceled.
func (d *daemon) initTLS(ctx context.Context) error {
	advertised, _ := d.cfg.advertised()
	forKafka, _ := splitAdvertised(d.cfg.Kafka.Advertise)
	forExternal, _ := splitAdvertised(d.cfg.Kafka.ExternalAdvertise)
	d.certs = tlsconf.NewCertificates(d.clock(), advertised, forKafka, forExternal)
	d.certs.SetStale(true) // until bootstrapAccess has read the current catalog
	if cfg := d.cfg.Provider; d.cfg.usesProvider() {
		cfg.Clock, cfg.Log = d.clock(), d.cfg.Node.Log
		var err error
		if d.provider, err = oidc.New(cfg); err != nil {
			return err
		}
	}
	if !d.authRequired && d.cfg.InitialAccess != (authz.InitialAccess{}) {
		d.cfg.Node.Log.Warn("the token files and ca-keypair-file are unused because no listener requires authentication")
	}
	files := d.cfg.Certificates
	if files == (tlsconf.Files{}) {
		return nil
	}
	if err := d.certs.Load(files); err != nil {
		return err
	}
	if !d.authRequired {
		d.cfg.Node.Log.Warn("TLS certificates are unused because no listener uses TLS")
	}
	d.workers.Go(func() { d.certs.Watch(ctx, files, d.cfg.Node.Log) })
	if files.Cert == "" {
		return nil // exporting a zero expiry time would trigger alerts
	}
	return d.cfg.Node.Registry.Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "quire_certificate_expiry_timestamp_seconds", Help: "Expiry time of the tls-cert certificate, in seconds since the Unix epoch.",
	}, func() float64 { return float64(d.certs.Expires().Unix()) }))
}

// followPin calls Config.PinChanged initially and after every change of the certificate authorities, until ctx is
// canceled.
func (d *daemon) followPin(ctx context.Context) {
	for d.cfg.PinChanged != nil {
		authorities, changed := d.certs.Authorities()
		if issuer := authorities.Issuer(); issuer != nil {
			d.cfg.PinChanged(issuer.Pin())
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// serveReloads serves Config.ReloadCertificates until ctx is canceled.
func (d *daemon) serveReloads(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.cfg.ReloadCertificates:
		}
		if d.guard.ReopenAudit(); d.cfg.Certificates == (tlsconf.Files{}) {
			continue
		}
		if err := d.certs.Load(d.cfg.Certificates); err != nil {
			d.cfg.Node.Log.Warn("cannot reload TLS certificates; keeping the current ones", "err", err)
		} else {
			d.cfg.Node.Log.Info("reloaded TLS certificates")
		}
	}
}

// bootstrapRetryInterval is the pause after a failed attempt to update the catalog.
const bootstrapRetryInterval = 250 * time.Millisecond

// bootstrapAccess creates the cluster's certificate authority and first administrator if they do not exist. It
// retries until the catalog has a leader and all nodes support access control.
func (d *daemon) bootstrapAccess(ctx context.Context) error {
	for tried := 0; ; tried++ {
		err := d.tryBootstrapAccess(ctx)
		switch {
		case err == nil:
			d.certs.SetStale(false)
			return nil
		case ctx.Err() != nil:
			return err
		case d.broker.Err() != nil:
			return d.broker.Err()
		case status.CodeOf(err) == status.Internal, status.CodeOf(err) == status.UsageError:
			return err
		case tried%40 == 0:
			d.cfg.Node.Log.Warn("client authentication is not available yet", "err", err)
		}
		tasks.Pause(ctx, bootstrapRetryInterval)
	}
}

func (d *daemon) tryBootstrapAccess(ctx context.Context) error {
	unused, err := d.guard.ApplyInitial(ctx, d.cfg.InitialAccess)
	if err != nil {
		return err
	}
	if len(unused) > 0 {
		d.cfg.Node.Log.Warn("the cluster has other credentials than the token files or ca-keypair-file, which apply only to its first start",
			"unused", strings.Join(unused, ","))
	}
	done := func() {}
	made, err := d.guard.Bootstrap(ctx, func(login, pin string) (err error) {
		if d.cfg.FirstAdmin == nil {
			return nil
		}
		done, err = d.cfg.FirstAdmin(tlsconf.URL(login, d.urlAddresses(), pin))
		return err
	})
	if made {
		done()
	}
	return err
}
