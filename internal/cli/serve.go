package cli

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/status"
)

func (a *app) serveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run a broker",
		Long: "Run a broker. On SIGTERM or an interrupt it drains in-flight requests for up to 10\n" +
			"seconds and shuts down cleanly; a second signal stops it immediately. SIGHUP reloads\n" +
			"the log level and the certificate files, and reopens the audit log.\n\n" +
			"When it is ready, it prints `quire ready listen=… http=…` on stderr. With --log-format\n" +
			"json every line is a JSON object, and this one has that text as msg, plus the fields\n" +
			"listen and http.\n\n" +
			"Each flag can also be set as a QUIRE_… environment variable (QUIRE_DATA,\n" +
			"QUIRE_LOG_LEVEL) or in the --config file. Flags override variables, and variables\n" +
			"override the file. `quire config show` prints the result.",
		Example: "  quire serve --data ./quire-data\n" +
			"  quire serve --config /etc/quire/quire.yaml --log-format json",
		GroupID: groupBroker,
		Args:    cobra.NoArgs,
	}
	addSettingFlags(cmd.Flags())
	cmd.RunE = a.run(func(ctx context.Context, _ []string) error { return a.serve(ctx, cmd.Flags()) })
	return cmd
}

// serve runs the daemon until ctx ends.
func (a *app) serve(ctx context.Context, flags *pflag.FlagSet) error {
	return a.serveWith(ctx, flags, func(*daemon.Config) {})
}

// serveWith is like serve, but lets adjust change the daemon's configuration first.
func (a *app) serveWith(ctx context.Context, flags *pflag.FlagSet, adjust func(*daemon.Config)) error {
	hangups, terminalClosed, stopHangups := notifyHangup(a.stderr)
	defer stopHangups()
	settings, err := a.mergeSettings(flags)
	if err != nil {
		return err
	}
	cfg, err := parseConfig(settings.Koanf)
	if err != nil {
		return err
	}
	bucket, err := a.openBrokerBucket(&cfg)
	if err != nil {
		return err
	}
	var level slog.LevelVar // SIGHUP may change it
	level.Set(cfg.logLevel.Level())
	cfg.logLevel = &level
	log := newServeLog(a.stderr, &cfg)
	defer log.queue.Flush()
	registry := prometheus.NewRegistry()
	registry.MustRegister(
		daemon.DroppedLinesMetric("broker", log.queue.Dropped),
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	if cfg.insecure {
		log.warnExposed(cfg.listen, cfg.http, cfg.redis, cfg.kafka.Listen, cfg.kafka.ExternalListen)
	}
	if m, least := cfg.memory.Total, cfg.servers().Minimum(); m > 0 && m < least {
		log.log.Warn("less memory is available than the smallest budget; heavy load can exhaust it", "budget_mib", m>>20, "minimum_mib", least>>20)
	}
	if m, available := cfg.memory.Total, daemon.AvailableMemory(); available > 0 && m > available {
		log.log.Warn("the memory budget exceeds the memory of the machine or container; lower --memory, or the broker may be killed under load",
			"budget_mib", m>>20, "available_mib", available>>20)
	}
	serving, served := context.WithCancel(ctx)
	var releasing sync.WaitGroup
	defer releasing.Wait()
	defer served()
	releasing.Go(func() { daemon.ManageRuntime(serving, cfg.memory.Total) })
	reloads := &reloader{
		started: settings, merge: func() (mergedSettings, error) { return a.mergeSettings(flags) },
		level: &level, log: log.log, certificates: make(chan struct{}, 1),
	}
	releasing.Go(func() { handleHangups(serving, hangups, log.log, terminalClosed, reloads.reload, served) })
	run := cfg.daemonConfig()
	run.Node.Log, run.Node.Registry, run.Node.Bucket = log.log, registry, bucket
	run.ReloadCertificates, run.Ready = reloads.certificates, log.ready
	run.FirstAdmin = func(url string) (func(), error) { return log.firstAdmin(cfg.data, url) }
	var updating sync.Mutex
	updater := func(what string, update func(dir, value string) error) func(string) {
		return func(value string) {
			updating.Lock()
			defer updating.Unlock()
			if err := update(cfg.data, value); err != nil {
				log.log.Warn("cannot update the "+what+" in the first administrator's URL", "err", err)
			}
		}
	}
	run.AddressesChanged, run.PinChanged = updater("addresses", updateAdminURL), updater("pin", updateAdminPin)
	adjust(&run)
	return log.failed(explainServe(daemon.Run(serving, run)))
}

// daemonConfig returns the part of the daemon's configuration that follows from the settings.
func (c *serveConfig) daemonConfig() daemon.Config {
	return daemon.Config{
		Node:   node.Config{Dir: c.data, Memory: c.memory, BucketGrace: c.bucket.grace},
		Name:   "quire/" + buildVersion().Version,
		Listen: c.listen, Advertise: c.advertise,
		HTTP: c.http, HTTPHosts: c.httpHosts, HTTPOrigins: c.httpOrigins,
		SeparateHTTPPort: c.separateHTTPPort, ViewNeedsShare: c.viewNeedsShare,
		Redis: c.redis, RedisPrefixes: c.redisPrefixes, Kafka: c.kafka,
		Cluster:  c.cluster,
		Insecure: c.insecure, Secure: c.secure, Certificates: c.files, Provider: c.provider, Audit: c.audit,
		InitialAccess: c.initialAccess, RecoveryInterval: c.bucket.recoveryInterval,
	}
}

// explainServe adds a hint for the operator if a listen address is unavailable or a file cannot be written.
func explainServe(err error) error {
	var sys *net.OpError
	if status.CodeOf(err) == status.Unavailable && errors.As(err, &sys) {
		return withHint(err, "stop the process that uses the address, or choose another with --listen, --http, --redis, --kafka or --kafka-external")
	}
	return explainPermission(err)
}
