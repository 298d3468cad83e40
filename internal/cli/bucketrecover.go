package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/status"
)

// recoverOptions holds the flags of `bucket recover` that are not settings of serve.
type recoverOptions struct {
	owner, keyFile string
	target         archive.Target
	list, noStart  bool
}

func (a *app) bucketRecoverCommand() *cobra.Command {
	var o recoverOptions
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Start a new cluster from the bucket of a lost one",
		Long: "Create a data directory from the newest recovery manifest in the bucket, and run a broker\n" +
			"on it. Tiered records stay in the bucket; everything else is downloaded. Groups, queues,\n" +
			"caches and identities are restored, and cursors stay valid. Writes after the manifest are\n" +
			"LOST. Tokens and the certificate authority need the backup key.\n\n" +
			"The command takes all settings of `quire serve`. Run it on one node, start the others\n" +
			"with empty directories, and use `quire serve` from then on. If it is interrupted before\n" +
			"the broker starts, the same command resumes it.",
		Example: "  quire bucket recover --bucket s3://logs/quire --data ./quire-data\n" +
			"  quire bucket recover --config /etc/quire/quire.yaml --key-file backup.key --no-start\n" +
			"  quire bucket recover --bucket s3://logs/quire --list",
		Args: cobra.NoArgs,
	}
	flags := cmd.Flags()
	addSettingFlags(flags)
	flags.StringVar(&o.keyFile, "key-file", "", backupKeyHelp)
	flags.BoolVar(&o.list, "list", false, "only list the clusters and their recovery manifests")
	flags.StringVar(&o.owner, "owner", "", "`ID` of the cluster to recover, if several have written to the bucket")
	flags.StringVar(&o.target.Backup, "manifest", "", "recover from the manifest with this `NAME` (default: the newest)")
	flags.BoolVar(&o.target.Download, "download", false, "download the tiered records too, so that the new cluster shares no objects with the old one")
	flags.BoolVar(&o.noStart, "no-start", false, "only create the data directory")
	cmd.RunE = a.run(func(ctx context.Context, _ []string) error {
		if err := explainBucket(a.bucketRecover(ctx, flags, &o)); err != nil || o.list || o.noStart {
			return err
		}
		return a.serve(ctx, flags)
	})
	return cmd
}

func (a *app) bucketRecover(ctx context.Context, flags *pflag.FlagSet, o *recoverOptions) error {
	settings, err := a.mergeSettings(flags)
	if err != nil {
		return err
	}
	// Invalid settings must fail now, and not after the download.
	cfg, err := parseConfig(settings.Koanf)
	if err == nil {
		err = hideSecretsInError(&settings, daemon.Check(cfg.daemonConfig()))
	}
	if err != nil {
		return err
	}
	if cfg.bucket.access.URL == "" {
		return withHint(usage("--bucket is required"), "give the lost cluster's bucket, as in --bucket s3://BUCKET/PREFIX")
	}
	if o.target.Key, err = a.backupKey(o.keyFile); err != nil {
		return err
	}
	cfg.bucket.access.RetryFor = a.timeout
	bucket, err := a.openBucket(cfg.bucket.access)
	if err != nil {
		return err
	}
	clusters, err := archive.ListRecoverable(ctx, bucket)
	if err != nil {
		return err
	}
	if o.list {
		return a.printRecoverable(ctx, bucket, clusters)
	}
	chosen, err := chooseRecoverable(bucket, clusters, o)
	if err != nil {
		return err
	}
	o.target.FS, o.target.Path = vfs.Default, cfg.data
	done, err := a.restoreManifest(ctx, archive.RecoveryOf(bucket, chosen.Owner), o.target)
	if status.CodeOf(err) == status.DataCorrupt {
		return withHint(err, "--list shows the other manifests, and --manifest NAME recovers from one of them")
	} else if err != nil {
		return err
	}
	for _, p := range done.Damaged {
		fmt.Fprintf(a.stderr, "topic %s has an unreadable segment: %v\n", p.Topic, p.Err)
	}
	if done.TieredBytes > 0 {
		fmt.Fprintf(a.stderr, "%d bytes stay in the bucket; once the old cluster is gone for good, run `quire bucket adopt`\n", done.TieredBytes)
	}
	return a.printRestored(&done, cfg.data)
}

func (a *app) restoreManifest(ctx context.Context, from *archive.Recovery, to archive.Target) (archive.Restored, error) {
	point, err := a.choosePoint(ctx, from.Repository, to.Backup, recoveryPoints)
	if err != nil {
		return archive.Restored{}, err
	}
	meter := a.newByteMeter("recover", &to.Progress)
	done, err := from.Restore(ctx, to)
	meter.End()
	if err == nil && done.Name != point.Name {
		a.warnPartial(&done.Summary, recoveryPoints.noun)
	}
	return done, err
}

// chooseRecoverable returns the cluster to recover. If several clusters have written to the bucket, it requires
// --owner, because the most recent one may be an empty cluster that was started by mistake after the loss.
func chooseRecoverable(bucket objstore.Bucket, clusters []archive.Recoverable, o *recoverOptions) (archive.Recoverable, error) {
	if o.owner != "" {
		clusters = slices.DeleteFunc(clusters, func(c archive.Recoverable) bool { return c.Owner.String() != strings.ToLower(o.owner) })
	}
	var err error
	switch {
	case len(clusters) == 0 && o.owner == "":
		return archive.Recoverable{}, withHint(status.New(status.InvalidArgument, "%v has no recovery manifest", bucket),
			"check the prefix; for a backup that `quire backup create` wrote, use `quire backup restore`")
	case len(clusters) == 0:
		err = status.New(status.InvalidArgument, "%v has no recovery manifest of owner %q", bucket, o.owner)
	case len(clusters) > 1:
		err = usage("%d clusters have written to %v: choose one with --owner", len(clusters), bucket)
	case o.target.Backup != "" && !slices.Contains(clusters[0].Manifests, o.target.Backup):
		err = status.New(status.InvalidArgument, "%v has no recovery manifest %q", bucket, o.target.Backup)
	default:
		return clusters[0], nil
	}
	return archive.Recoverable{}, withHint(err, "--list shows the owners and their manifests")
}

// recoverableOut is the JSON form of a cluster's recovery manifests. The keys are stable.
type recoverableOut struct {
	Owner     string    `json:"owner"`
	Stored    time.Time `json:"stored"`
	Manifests []string  `json:"manifests"`
	// pointOut describes the newest manifest, unless that is damaged.
	*pointOut
	NewestComplete string `json:"newest_complete,omitempty"`
}

func (a *app) printRecoverable(ctx context.Context, bucket objstore.Bucket, clusters []archive.Recoverable) error {
	var rows [][]string
	for _, c := range clusters {
		list, _, err := archive.RecoveryOf(bucket, c.Owner).List(ctx)
		if err != nil {
			return err
		}
		out := recoverableOut{Owner: c.Owner.String(), Stored: c.Stored.UTC(), Manifests: c.Manifests, NewestComplete: newestComplete(list)}
		newest, state := c.Manifests[len(c.Manifests)-1], "unreadable"
		if i := slices.IndexFunc(list, func(m archive.Summary) bool { return m.Name == newest }); i >= 0 {
			point := pointJSON(&list[i])
			out.pointOut, state = &point, describeState(&list[i])
		}
		if out.NewestComplete != newest {
			state += "; newest complete: " + cmp.Or(out.NewestComplete, "none")
		}
		rows = append(rows, []string{out.Owner, fmt.Sprint(len(c.Manifests)), c.Manifests[0], newest, state})
		if !a.json {
			continue
		}
		if err := a.printJSON(out); err != nil {
			return err
		}
	}
	if a.json {
		return nil
	}
	return a.pointTable("OWNER MANIFESTS OLDEST NEWEST", rows)
}
