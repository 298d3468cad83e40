package cli

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/standby"
	"github.com/quirelog/quire/status"
)

func (a *app) standbyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "standby",
		Short: "Keep a copy of a cluster at a second site, and promote it",
		Long: "A standby is a data directory that follows a cluster's bucket or its backups. It runs no\n" +
			"broker and needs no connection to the cluster. Promotion turns it into a new cluster with\n" +
			"the same cursors, groups and queues.",
		Example: "  quire standby follow s3://logs/quire --data ./standby\n" +
			"  quire standby status --data ./standby\n" +
			"  quire standby promote --data ./standby",
		GroupID: groupBroker,
	}
	cmd.AddCommand(a.standbyFollowCommand(), a.standbyStatusCommand(), a.standbyPromoteCommand())
	return cmd
}

const damagedStandbyHint = "a running follower downloads damaged records again; if it cannot start, check the disk and follow into an empty directory"

// runOnStandby adds the flag --data to cmd, and sets it to call f with a configuration for that directory.
func (a *app) runOnStandby(cmd *cobra.Command, f func(context.Context, standby.Config) error) {
	dir := cmd.Flags().String("data", "", "the standby's data directory (required)")
	cmd.RunE = a.run(func(ctx context.Context, _ []string) error {
		if *dir == "" {
			return usage("--data is required")
		}
		err := f(ctx, standby.Config{FS: vfs.Default, Dir: *dir, Log: newLogger(a.stderr, a.json, slog.LevelInfo)})
		switch code := status.CodeOf(err); {
		case err == nil || archive.IsBucketError(err):
			return explainBucket(err)
		case standby.IsDamage(err):
			return withHint(err, damagedStandbyHint)
		case code == status.DataNewer:
			return withHint(err, "upgrade the standby before the primary")
		case code == status.DiskFull:
			return withHint(err, "free space or enlarge the disk, and run the command again; the last complete copy is intact")
		case code == status.ConditionFailed, code == status.Unavailable, code == status.DataCorrupt, code == status.DataLocked:
			return withHint(err, "`quire standby status --data %s` shows what the standby has; see docs/operate/standby.md", *dir)
		}
		return err
	})
}

func (a *app) standbyStatusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "status",
		Short:   "Show a standby's recovery point and lag",
		Long:    "Show a standby's recovery point and lag. It reads only the directory, and works while\nthe follower runs.",
		Example: "  quire standby status --data ./standby --json",
		Args:    cobra.NoArgs,
	}
	a.runOnStandby(cmd, func(_ context.Context, cfg standby.Config) error {
		s, err := standby.ReadStatus(cfg.FS, cfg.Dir)
		if err != nil {
			return err
		}
		return a.printStandby(cfg.Dir, &s)
	})
	return cmd
}

func (a *app) standbyPromoteCommand() *cobra.Command {
	var o standby.PromoteOptions
	cmd := &cobra.Command{
		Use:   "promote",
		Short: "Turn a standby into the data directory of a new cluster",
		Long: "Copy the last changes if the source responds, and make the directory ready for\n" +
			"`quire serve`. Stop the follower first. After `quire cluster read-only on` on the primary,\n" +
			"nothing is lost; otherwise the command needs --accept-loss. It leaves a marker in the\n" +
			"primary's bucket, and a primary that reads it stops accepting writes.\n\n" +
			"The directory remembers its source and the paths of the follower's files, but no keys.\n" +
			"If the command is interrupted, run it again.",
		Example: "  quire standby promote --data ./standby\n" +
			"  quire standby promote --data ./standby --accept-loss\n" +
			"  quire standby promote --data ./copy-of-standby --drill",
		Args: cobra.NoArgs,
	}
	flags := cmd.Flags()
	addStandbySourceFlags(flags)
	flags.BoolVar(&o.AcceptLoss, "accept-loss", false, "promote even if the primary may have later writes, which are lost")
	flags.BoolVar(&o.Drill, "drill", false, "write nothing to the source, so that the primary continues; use it on a copy of the directory")
	flags.BoolVar(&o.WithoutKey, "without-key", false, "promote without the backup key, and lose the tokens and the certificate authority")
	a.runOnStandby(cmd, func(ctx context.Context, cfg standby.Config) error {
		s, err := standby.ReadStatus(cfg.FS, cfg.Dir)
		if err != nil {
			return err
		}
		settings, err := a.standbySettings(flags, s.Settings)
		if err == nil && !o.WithoutKey && s.Phase != standby.Promoted {
			cfg.Key, err = a.backupKey(settings["key-file"])
		}
		if err != nil {
			return err
		}
		if cfg.Source, err = a.openStandbySource(s.Source, settings); err != nil && s.Phase != standby.Promoted {
			fmt.Fprintf(a.stderr, "warning: cannot open the source: %s\n", oneLine(err.Error()))
		}
		done, err := standby.Promote(ctx, cfg, o)
		if err != nil {
			return err
		}
		a.warnPromoted(&done)
		return a.printStandby(cfg.Dir, &done.Status)
	})
	return cmd
}

// warnPromoted prints what a promotion has left for the operator to do.
func (a *app) warnPromoted(done *standby.Result) {
	for _, text := range done.Warnings {
		fmt.Fprintln(a.stderr, "warning:", oneLine(text))
	}
	if done.Restored == nil {
		fmt.Fprintln(a.stderr, "the directory was promoted before, and its data has not been changed")
		return
	}
	if !done.Drill && !done.Lossless {
		fmt.Fprintf(a.stderr, "warning: any writes after %s are lost\n", formatMoment(done.RecoveryPoint))
	}
	if !done.Drill && !done.Fenced {
		fmt.Fprintln(a.stderr, "warning: the old primary cannot learn of this promotion: keep it stopped or read-only, and move its clients")
	}
	if done.Restored.AccessRestored != archive.FullAccess {
		fmt.Fprintln(a.stderr, "warning: no tokens and no certificate authority were restored: replace every credential URL, pin and CA file")
	}
	for _, name := range done.Restored.Without {
		fmt.Fprintf(a.stderr, "topic %s is not in the backup: it was excluded with --without\n", name)
	}
	if n := done.Restored.TieredBytes; n > 0 {
		fmt.Fprintf(a.stderr, "%d bytes stay in the bucket: start the cluster with --bucket %s\n", n, done.Source)
	}
	a.printDeferredSettings(done.Restored.Later)
}

// standbyOut is the JSON form of a standby's status. The keys are stable.
type standbyOut struct {
	State        standby.Phase   `json:"state"`
	Source       string          `json:"source"`
	Owner        string          `json:"owner,omitempty"`
	Manifest     string          `json:"manifest,omitempty"`
	AsOf         time.Time       `json:"as_of,omitzero"`
	LagSeconds   *float64        `json:"lag_seconds,omitempty"`
	Final        bool            `json:"final"`
	Promotable   bool            `json:"promotable"`
	PendingBytes uint64          `json:"pending_bytes"`
	Stale        []archive.Stale `json:"stale,omitempty"`
	Error        string          `json:"error,omitempty"`
	Lossless     bool            `json:"lossless"`
	Fenced       bool            `json:"fenced"`
	Drill        bool            `json:"drill"`
}

func (a *app) printStandby(dir string, s *standby.Status) error {
	a.warnPartial(&archive.Summary{Name: s.Manifest, Began: s.RecoveryPoint, Stale: s.Stale}, "manifest")
	out := standbyOut{
		State: s.Phase, Source: s.Source, Owner: s.Owner, Manifest: s.Manifest, AsOf: s.RecoveryPoint.UTC(), Final: s.Final,
		PendingBytes: s.PendingBytes, Stale: s.Stale, Error: s.Error, Lossless: s.Lossless, Fenced: s.Fenced, Drill: s.Drill,
	}
	line := fmt.Sprintf("%s %s: manifest=%s", s.Phase, dir, cmp.Or(s.Manifest, "none"))
	switch {
	case s.Phase == standby.Promoted:
		line += fmt.Sprintf(" as-of=%s lossless=%t fenced=%t drill=%t", formatMoment(s.RecoveryPoint), s.Lossless, s.Fenced, s.Drill)
	case s.Manifest != "":
		lag := s.Lag(time.Now()).Round(time.Millisecond)
		seconds := lag.Seconds()
		out.Promotable, out.LagSeconds = !s.Damaged, &seconds
		line += fmt.Sprintf(" as-of=%s lag=%v final=%t", formatMoment(s.RecoveryPoint), lag, s.Final)
		fallthrough
	default:
		line += fmt.Sprintf(" promotable=%t pending-bytes=%d source=%s", out.Promotable, s.PendingBytes, s.Source)
	}
	if a.json {
		return a.printJSON(out)
	}
	if s.Damaged {
		line += "\nthe copy is damaged"
	}
	if s.Error != "" {
		line += "\nthe last round failed: " + oneLine(s.Error)
	}
	_, err := fmt.Fprintln(a.stdout, line)
	return err
}
