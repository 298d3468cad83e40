package cli

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/standby"
	"github.com/quirelog/quire/status"
)

const (
	minFollowInterval  = 10 * time.Millisecond
	standbyHTTPTimeout = 10 * time.Second
)

// followOptions holds the flags of `standby follow`.
type followOptions struct {
	http, owner          string
	interval             time.Duration
	share, partial, once bool
}

func (a *app) standbyFollowCommand() *cobra.Command {
	var o followOptions
	cmd := &cobra.Command{
		Use:   "follow SOURCE",
		Short: "Keep a data directory current from a cluster's bucket or from backups",
		Long: "Keep a data directory current until stopped. SOURCE is a cluster's bucket, or a directory\n" +
			"or s3:// prefix with backups. Only new data is copied, and nothing is written to the source.\n" +
			"Once the first copy is complete, the directory can be promoted at any time.\n\n" +
			"An empty or unreachable source is retried. A wrong backup key, another cluster's data, a\n" +
			"newer format or a full disk stops the command, and leaves the last copy intact.",
		Example: "  quire standby follow s3://logs/quire --data ./standby --key-file backup.key\n" +
			"  quire standby follow /backup/quire --data ./standby --once",
		Args: cobra.ExactArgs(1),
	}
	flags := cmd.Flags()
	addStandbySourceFlags(flags)
	flags.StringVar(&o.http, "http", "", "serve /metrics, /healthz and /readyz at this `ADDRESS`, without authentication")
	flags.StringVar(&o.owner, "owner", "", "`ID` of the cluster to follow, if several write to the bucket")
	durationVar(flags, &o.interval, "interval", time.Second, "how often to check for a new manifest")
	flags.BoolVar(&o.share, "share-bucket", false, "leave tiered records in the bucket, which must then survive the primary")
	flags.BoolVar(&o.partial, "partial", false, "also follow manifests in which unavailable topics are stale")
	flags.BoolVar(&o.once, "once", false, "copy the newest manifest, print the status and exit")
	a.runOnStandby(cmd, func(ctx context.Context, cfg standby.Config) error {
		if o.interval < minFollowInterval {
			return usage("--interval must be at least %v, got %v", minFollowInterval, o.interval)
		}
		settings, err := a.standbySettings(flags, nil)
		if err == nil {
			cfg.Key, err = a.backupKey(settings["key-file"])
		}
		if err == nil {
			cfg.Source, err = a.openStandbySource(flags.Arg(0), settings)
		}
		if err == nil && o.owner != "" {
			cfg.Source.Owner, err = archive.ParseOwner(o.owner)
		}
		if err != nil {
			return err
		}
		cfg.ShareBucket, cfg.Partial = o.share, o.partial
		return a.standbyFollow(ctx, cfg, &o)
	})
	return cmd
}

func (a *app) standbyFollow(ctx context.Context, cfg standby.Config, o *followOptions) (err error) {
	f, err := standby.Follow(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, f.Close()) }()
	if o.http != "" && o.http != "off" {
		listener, err := new(net.ListenConfig).Listen(ctx, "tcp", o.http)
		if err != nil {
			return withHint(status.New(status.Unavailable, "--http: %w", err), "choose a free address, as HOST:PORT")
		}
		server := &http.Server{Handler: standbyHandler(f), ReadTimeout: standbyHTTPTimeout, WriteTimeout: standbyHTTPTimeout}
		var serving sync.WaitGroup
		defer serving.Wait()
		defer server.Close()
		serving.Go(func() { _ = server.Serve(listener) }) // copying matters more than metrics, whose absence raises an alert
		cfg.Log.Info("serving metrics", "http", listener.Addr().String())
	}
	if !o.once {
		return f.Run(ctx, o.interval)
	}
	if err := f.Round(ctx); err != nil {
		return err
	}
	s := f.Status()
	return a.printStandby(cfg.Dir, &s)
}

func standbyHandler(f *standby.Follower) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(append(f.Metrics(), collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))...)
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4}))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if f.Status().Manifest == "" {
			http.Error(w, "the first copy is incomplete", http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	})
	return mux
}

func addStandbySourceFlags(flags *pflag.FlagSet) {
	addBucketAccessFlags(flags)
	flags.String("key-file", "", backupKeyHelp)
}

// standbySettings returns the settings that locate a standby's source and its keys, in a form that works from another shell. Those
// that are not given come from remembered.
func (a *app) standbySettings(flags *pflag.FlagSet, remembered map[string]string) (map[string]string, error) {
	merged, err := a.mergeSettings(flags)
	if err != nil {
		return nil, err
	}
	env := func(name string) string { return a.getenv(name, "") }
	fromAWS := map[string]string{"bucket-region": cmp.Or(env("AWS_REGION"), env("AWS_DEFAULT_REGION"))}
	if !strings.EqualFold(env("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"), "true") {
		fromAWS["bucket-endpoint"] = cmp.Or(env("AWS_ENDPOINT_URL_S3"), env("AWS_ENDPOINT_URL"))
	}
	settings := map[string]string{"key-file": flags.Lookup("key-file").Value.String()}
	if env(backupKeyVariable) == "" {
		settings["key-file"] = cmp.Or(settings["key-file"], remembered["key-file"])
	}
	for _, name := range bucketAccessSettings {
		if settings[name] = merged.String(name); merged.sources[name] == fromDefault {
			settings[name] = cmp.Or(fromAWS[name], remembered[name], settings[name])
		}
	}
	for _, name := range []string{"key-file", "bucket-credentials-file"} {
		if settings[name] != "" && err == nil {
			settings[name], err = filepath.Abs(settings[name])
		}
	}
	return settings, err
}

// openStandbySource sends no request. It rejects a URL or an endpoint that contains credentials, so none are stored.
func (a *app) openStandbySource(location string, settings map[string]string) (standby.Source, error) {
	if !urlLike.MatchString(location) {
		path, err := filepath.Abs(location)
		if err = cmp.Or(err, requireBackupDir(location)); err != nil {
			return standby.Source{}, err
		}
		return standby.Source{Backups: archive.InDirectory(vfs.Default, path), Settings: map[string]string{"key-file": settings["key-file"]}}, nil
	}
	access, err := parseBucketAccess(location, func(name string) string { return settings[name] })
	if err != nil {
		return standby.Source{}, err
	}
	bucket, err := a.openBucket(access)
	return standby.Source{Bucket: bucket, Settings: settings}, err
}
