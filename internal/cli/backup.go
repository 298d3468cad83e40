package cli

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"
	"github.com/vbauerster/mpb/v8/decor"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

func (a *app) backupCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup",
		Short: "Back up and restore a cluster",
		Long: "Back up a running cluster to a directory or to s3://BUCKET/PREFIX, and restore the whole\n" +
			"cluster or single topics. Backups are incremental: each one after the first copies only\n" +
			"new data. A bucket's endpoint, region and credentials come from the usual AWS_…\n" +
			"variables and files, or from the --bucket-… flags.",
		Example: "  quire backup create /backup/quire --keep 14\n" +
			"  quire backup verify /backup/quire\n" +
			"  quire backup restore /backup/quire --data ./quire-data",
		GroupID: groupBroker,
	}
	cmd.AddCommand(a.backupCreateCommand(), a.backupListCommand(), a.backupVerifyCommand(), a.backupRestoreCommand(), a.backupKeyCommand())
	return cmd
}

// runOnBackups sets cmd to open the backup directory or bucket that its first argument names, and to call f with it. It
// also adds the flags for accessing a bucket.
func (a *app) runOnBackups(cmd *cobra.Command, f func(context.Context, *backup.Dir) error) {
	addBucketAccessFlags(cmd.Flags())
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		if !urlLike.MatchString(args[0]) {
			return f(ctx, backup.NewDir(vfs.Default, args[0]))
		}
		bucket, err := a.openBucketAt(args[0], cmd.Flags())
		if err != nil {
			return err
		}
		dir := backup.InBucket(bucket)
		dir.Waiting = func() {
			fmt.Fprintf(a.stderr, "%v is locked; waiting up to 30 seconds to see whether the other process still runs\n", dir)
		}
		return explainBucket(f(ctx, dir))
	})
}

// urlLike matches text that starts with a scheme, and so is not meant as a path.
var urlLike = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+]+://`)

// backupRate is the default limit on bytes per second, low enough that producers are barely affected.
const backupRate = "32MiB"

func (a *app) backupCreateCommand() *cobra.Command {
	var cfg archive.Config
	rate := backupRate
	cmd := &cobra.Command{
		Use:   "create DIR|URL",
		Short: "Back up all topics, groups, queues, tenants and identities",
		Long: "Back up all topics with their settings, the progress of groups and queues, and tenants,\n" +
			"roles, identities and quotas. It needs the role backup or admin. Data that the destination\n" +
			"already has is not copied again. An interrupted backup is not usable; the same command\n" +
			"resumes it.\n\n" +
			"Tokens and the certificate authority are included only after `quire backup key set`, and\n" +
			"only encrypted. Without them, every credential URL, pin and CA file must be replaced\n" +
			"after a restore.",
		Example: "  quire backup create /backup/quire\n" +
			"  quire backup create s3://backups/quire --keep 14 --rate 100MiB",
		Args: cobra.ExactArgs(1),
	}
	a.runOnBackups(cmd, func(ctx context.Context, dir *backup.Dir) error {
		if cfg.Keep < 0 {
			return usage("--keep must not be negative, got %d", cfg.Keep)
		}
		var err error
		if cfg.Rate, err = parseRate(rate); err != nil {
			return err
		}
		return a.backupCreate(ctx, dir, cfg)
	})
	flags := cmd.Flags()
	flags.StringVar(&rate, "rate", rate, "maximum bytes per second to read from the cluster; 0 means no limit")
	flags.IntVar(&cfg.Keep, "keep", 0, "number of backups to keep, including this one; 0 keeps all")
	flags.StringSliceVar(&cfg.Without, "without", nil, "topics to exclude, such as unavailable ones; each must exist")
	flags.Bool("pause-transactions", false, "no longer needed: every backup is of one moment, and has whole transactions")
	flags.BoolVar(&cfg.Reread, "reread", false, "verify the files already in the backup and copy damaged ones again")
	return cmd
}

// backupOut is the JSON form of a backup. The keys are stable.
type backupOut struct {
	Backup   string    `json:"backup"`
	Began    time.Time `json:"began"`
	Ended    time.Time `json:"ended"`
	Topics   int       `json:"topics"`
	Segments int       `json:"segments"`
	Records  uint64    `json:"records"`
	Bytes    uint64    `json:"bytes"`
	// KeyID identifies the backup key that encrypts the token hashes and the certificate authority. Missing
	// lists the parts of the access configuration that the backup does not contain.
	KeyID   string   `json:"key_id,omitempty"`
	Missing []string `json:"missing,omitempty"`
	pointOut
}

func backupJSON(b *archive.Summary) backupOut {
	return backupOut{b.Name, b.Began, b.Ended, b.Topics, b.Segments, b.Records, b.Bytes, b.Access.KeyID(), missingAccess(b.Coverage()), pointJSON(b)}
}

func (a *app) backupCreate(ctx context.Context, dir *backup.Dir, cfg archive.Config) error {
	c, err := a.dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	meter := a.newByteMeter("backup", &cfg.Progress)
	done, err := dir.Create(ctx, c.Admin(), cfg)
	meter.End()
	if err != nil {
		return explainBackup(dir, err)
	}
	if !done.Partial() {
		a.recordBackup(ctx, c)
	}
	a.warnBackupCoverage(&done.Summary)
	a.warnPartial(&done.Summary, "backup")
	for _, l := range done.Lost {
		fmt.Fprintf(a.stderr, "topic %s: the cluster has lost %s, which the backup lacks too\n", l.Topic, plural(l.Records, "record"))
	}
	if err := a.printCreated(&done); err != nil || !done.Partial() {
		return err
	}
	return explainBackup(dir, status.New(status.Unavailable, "backup %s was written, but is %s", done.Name, describeState(&done.Summary)))
}

func (a *app) printCreated(done *archive.Created) error {
	if a.json {
		return a.printJSON(struct {
			backupOut
			Copied  uint64 `json:"copied_bytes"`
			Removed int    `json:"removed"`
		}{backupJSON(&done.Summary), done.Copied, done.Removed})
	}
	_, err := fmt.Fprintf(a.stdout, "backup %s: topics=%d records=%d bytes=%d copied=%d removed=%d%s\n",
		done.Name, done.Topics, done.Records, done.Bytes, done.Copied, done.Removed, partialSuffix(&done.Summary))
	return err
}

// recordBackupTimeout limits how long recordBackup waits. A cluster may be able to serve a backup while it
// cannot commit catalog changes.
const recordBackupTimeout = 10 * time.Second

// recordBackup notifies the cluster that a backup has completed, so that its metrics show the time of the last
// backup. A failure only prints a warning, because the backup is still valid.
func (a *app) recordBackup(ctx context.Context, c *client.Client) {
	ctx, cancel := context.WithTimeout(ctx, recordBackupTimeout)
	defer cancel()
	if err := c.Admin().RecordBackup(ctx); err != nil && status.CodeOf(err) != status.NotSupported {
		fmt.Fprintf(a.stderr, "the backup is complete, but monitoring will not show it: %v\n", err)
	}
}

// explainBackup adds a hint suited to a backup directory. The default hints in package status assume a broker's
// data directory.
func explainBackup(dir *backup.Dir, err error) error {
	if archive.IsBucketError(err) {
		return err // runOnBackups adds the hint
	}
	switch status.CodeOf(err) {
	case status.DataLocked:
		return withHint(err, "run the command again when the other process has finished")
	case status.DataCorrupt:
		return withHint(err,
			"`quire backup verify %s` lists all damaged files; `quire backup list %s` shows the available backups", dir, dir)
	case status.DiskFull:
		return withHint(err, "free disk space or choose another directory; data that was already copied is not copied again")
	case status.Unavailable, status.NoQuorum, status.Timeout:
		return withHint(err,
			"see `quire cluster status`; `quire backup create %s --without TOPIC` backs up the remaining topics", dir)
	case status.DataReadOnly:
		return withHint(err, "make the directory writable or choose another one")
	}
	return err
}

// byteMeter is a progress bar that counts bytes. It appears once the total is known.
type byteMeter struct {
	*meter
	all uint64
}

// newByteMeter returns a byteMeter and stores the callback that updates it in *progress. The bar restarts when
// the total changes.
func (a *app) newByteMeter(name string, progress *func(done, all uint64)) *byteMeter {
	m := &byteMeter{meter: &meter{}}
	*progress = func(done, all uint64) {
		if all != m.all {
			m.End()
			m.meter, m.all = a.meter(name, int64(all), decor.SizeB1024(0)), all
		}
		m.Set(int64(done))
	}
	return m
}

func (a *app) backupListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list DIR|URL",
		Short:   "List the backups in a directory or bucket",
		Example: "  quire backup list /backup/quire",
		Args:    cobra.ExactArgs(1),
	}
	a.runOnBackups(cmd, func(ctx context.Context, dir *backup.Dir) error {
		list, bad, err := dir.List(ctx)
		if err != nil {
			return err
		}
		if path := cmd.Flags().Arg(0); !urlLike.MatchString(path) {
			if err := requireBackupDir(path); err != nil {
				return err
			}
		}
		var rows [][]string
		for i := range list {
			b := &list[i]
			if a.json {
				if err := a.printJSON(backupJSON(b)); err != nil {
					return err
				}
			}
			rows = append(rows, []string{b.Name, fmt.Sprint(b.Topics), fmt.Sprint(b.Records), a.sizeCell(uint64(b.Bytes)), describeState(b)})
		}
		if !a.json {
			err = a.pointTable("BACKUP TOPICS RECORDS BYTES", rows)
		}
		if err == nil && len(bad) > 0 {
			err = explainBackup(dir, bad[0])
		}
		return err
	})
	return cmd
}

func (a *app) backupVerifyCommand() *cobra.Command {
	var name, keyFile string
	cmd := &cobra.Command{
		Use:   "verify DIR|URL",
		Short: "Verify the checksums of backups",
		Long: "Read every file that the backups in a directory or bucket need and verify its checksums.\n" +
			"The exit status is 1 if any data is missing or corrupt.\n\n" +
			"If a backup key is given, first check that it decrypts the secrets of the newest backup,\n" +
			"or of the one selected with --backup.",
		Example: "  quire backup verify /backup/quire\n  quire backup verify /backup/quire --backup 2027-01-31T020000Z",
		Args:    cobra.ExactArgs(1),
	}
	a.runOnBackups(cmd, func(ctx context.Context, dir *backup.Dir) error { return a.backupVerify(ctx, dir, name, keyFile) })
	cmd.Flags().StringVar(&name, "backup", "", "verify only the backup with this `NAME`, as shown by quire backup list")
	cmd.Flags().StringVar(&keyFile, "key-file", "", backupKeyHelp)
	return cmd
}

func (a *app) backupVerify(ctx context.Context, dir *backup.Dir, name, keyFile string) error {
	key, err := a.backupKey(keyFile)
	if err == nil && key != nil {
		err = dir.CheckKey(ctx, name, key)
	}
	if err != nil {
		return err
	}
	var progress func(done, all uint64)
	meter := a.newByteMeter("verify", &progress)
	v, err := dir.Verify(ctx, name, progress)
	meter.End()
	if err != nil {
		return err
	}
	var out []error
	for _, p := range v.Problems {
		if a.json {
			out = append(out, a.printJSON(struct {
				Backup string `json:"backup"`
				Topic  string `json:"topic,omitempty"`
				What   string `json:"what"`
			}{p.Backup, p.Topic, p.Err.Error()}))
			continue
		}
		_, err := fmt.Fprintln(a.stdout, p.Error())
		out = append(out, err)
	}
	if a.json {
		out = append(out, a.printJSON(struct {
			Backups  int    `json:"backups"`
			Segments int    `json:"segments"`
			Bytes    uint64 `json:"bytes"`
			Problems int    `json:"problems"`
		}{v.Backups, v.Segments, v.Bytes, len(v.Problems)}))
	} else {
		_, err := fmt.Fprintf(a.stdout, "verified: backups=%d segments=%d bytes=%d problems=%d\n", v.Backups, v.Segments, v.Bytes, len(v.Problems))
		out = append(out, err)
	}
	if err := errors.Join(out...); err != nil || len(v.Problems) == 0 {
		return err
	}
	return withHint(status.New(status.DataCorrupt, "%s contains damaged backups", dir),
		"`quire backup create %s --reread` copies the damaged data again if the cluster still has it", dir)
}

func (a *app) backupRestoreCommand() *cobra.Command {
	var data, keyFile string
	var into backup.TopicTarget
	rate := backupRate
	cmd := &cobra.Command{
		Use:   "restore DIR|URL",
		Short: "Restore a backup as a new cluster, or restore topics into a running one",
		Long: "With --data, create the data directory of a new cluster. It contains all topics,\n" +
			"consumer groups and queues, and existing cursors and versions stay valid. Start it with\n" +
			"`quire serve`; other nodes can then join. Tenants, roles, identities and quotas are\n" +
			"restored too. Tokens and the certificate authority need the backup key; without it,\n" +
			"every credential URL, pin and CA file must be replaced.\n\n" +
			"Without --data, restore into the running cluster at --addr: either the topic given with\n" +
			"--topic, or every topic that the cluster does not have. The records are appended to new\n" +
			"topics, so old cursors and job IDs do not carry over. Queues and groups get their\n" +
			"settings and positions back, and any difference is printed on standard error. The\n" +
			"cluster keeps its own tenants and identities.",
		Example: "  quire backup restore /backup/quire --data ./quire-data --key-file backup.key\n" +
			"  quire backup restore /backup/quire --topic orders --as orders-old\n" +
			"  quire backup restore /backup/quire --backup 2027-01-31T020000Z",
		Args: cobra.ExactArgs(1),
	}
	a.runOnBackups(cmd, func(ctx context.Context, dir *backup.Dir) (err error) {
		switch {
		case data != "" && into.Topic != "":
			return usage("--topic cannot be used with --data, which restores all topics into a new cluster")
		case into.As != "" && into.Topic == "":
			return usage("--as requires --topic")
		case data != "" && (cmd.Flags().Changed("rate") || cmd.Flags().Changed("scratch")):
			return usage("--rate and --scratch cannot be used with --data: they apply to a restore into a running cluster")
		case data != "":
			key, err := a.backupKey(keyFile)
			if err != nil {
				return err
			}
			return a.backupRestore(ctx, dir, archive.Target{Path: data, Backup: into.Backup, Key: key})
		case keyFile != "":
			return usage("--key-file needs --data: a running cluster keeps its own identities and certificate authority")
		}
		if into.Rate, err = parseRate(rate); err != nil {
			return err
		}
		return a.backupTopics(ctx, dir, into)
	})
	flags := cmd.Flags()
	flags.StringVar(&data, "data", "", "data directory to create for the new cluster")
	flags.StringVar(&keyFile, "key-file", "", backupKeyHelp)
	flags.StringVar(&into.Topic, "topic", "", "restore only this topic")
	flags.StringVar(&into.As, "as", "", "new name for the topic given with --topic (default: its original name)")
	flags.StringVar(&into.Backup, "backup", "",
		"restore the backup with this `NAME`, as shown by quire backup list (default: the newest)")
	flags.StringVar(&rate, "rate", rate, "maximum bytes per second to write to the cluster; 0 means no limit")
	flags.StringVar(&into.Scratch, "scratch", "",
		"directory for unpacking caches, counters and topics with queues or groups (default: the system's temporary directory)")
	return cmd
}

// parseRate parses the value of --rate as bytes per second.
func parseRate(text string) (int64, error) {
	n, err := catalog.ParseSize(text)
	if err != nil {
		return 0, usage("--rate: %v", err)
	}
	return int64(min(n, 1<<62)), nil
}

func (a *app) backupRestore(ctx context.Context, dir *backup.Dir, to archive.Target) error {
	point, err := a.choosePoint(ctx, dir.Repository, to.Backup, backupPoints)
	if err != nil {
		return explainBackup(dir, err)
	}
	to.FS, to.Backup = vfs.Default, point.Name
	meter := a.newByteMeter("restore", &to.Progress)
	b, err := dir.Restore(ctx, to)
	meter.End()
	if err != nil {
		return explainBackup(dir, err)
	}
	return a.printRestored(&b, to.Path)
}

func (a *app) printRestored(b *archive.Restored, path string) error {
	for _, name := range b.Without {
		fmt.Fprintf(a.stderr, "topic %s is not in the backup: it was excluded with --without\n", name)
	}
	a.printDeferredSettings(b.Later)
	a.warnRestoreCoverage(b, path)
	if a.json {
		out := backupJSON(&b.Summary)
		out.Missing = missingAccess(b.AccessRestored)
		return a.printJSON(out)
	}
	_, err := fmt.Fprintf(a.stdout, "restored %s to %s: topics=%d records=%d bytes=%d as-of=%s%s\n",
		b.Name, path, b.Topics, b.Records, b.Bytes, formatMoment(b.Began), partialSuffix(&b.Summary))
	return err
}

// printDeferredSettings prints the commands that reapply topic settings which the restore left out.
func (a *app) printDeferredSettings(list []archive.Setting) {
	for _, s := range list {
		when := "once the cluster has enough nodes"
		if s.Name == "retention-age" {
			when = "to re-enable retention by age"
		} else if s.Name == "local-age" || s.Name == "local-bytes" {
			when = "once the cluster has a bucket"
		} else if backup.NeedsUpgrade(s.Name) {
			when = "once all nodes are upgraded"
		}
		fmt.Fprintf(a.stderr, "%s: quire topic set %s %s=%s\n", when, s.Topic, s.Name, s.Value)
	}
}

func (a *app) printRestoredReaders(t *backup.Copy) {
	for _, r := range t.Readers {
		state := ""
		if r.Paused {
			state = ", which is paused"
		}
		fmt.Fprintf(a.stderr, "topic %s: restored %s %q%s\n", t.As, r.Kind, r.Name, state)
	}
	for _, warning := range t.Warnings {
		fmt.Fprintf(a.stderr, "topic %s: %s\n", t.As, warning)
	}
}

func (a *app) backupTopics(ctx context.Context, dir *backup.Dir, into backup.TopicTarget) error {
	c, err := a.dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	point, err := a.choosePoint(ctx, dir.Repository, into.Backup, backupPoints)
	if err != nil {
		return explainBackup(dir, err)
	}
	into.Client, into.Backup = c, point.Name
	meter := a.newByteMeter("restore", &into.Progress)
	done, err := dir.RestoreTopics(ctx, into)
	if meter.End(); err != nil {
		err = explainBackup(dir, err)
	}
	for _, name := range done.Deleted {
		fmt.Fprintf(a.stderr, "deleted topic %s, which an interrupted restore had left incomplete\n", name)
	}
	for _, t := range done.Topics {
		a.printDeferredSettings(t.Later)
		if t.Streams > 0 {
			fmt.Fprintf(a.stderr, "topic %s: its Durable Streams have new offsets, so their readers must start again from offset -1\n", t.As)
		}
		for _, name := range t.IncompleteStreams {
			fmt.Fprintf(a.stderr, "topic %s: stream %q is incomplete: the backup lacks some of its records, for example after retention\n", t.As, name)
		}
		if len(t.Shifted) > 0 {
			fmt.Fprintf(a.stderr, "topic %s: partitions %v lack records, and the cluster is too old to skip their offsets, so the later ones have new offsets: reset their Kafka consumers\n", t.As, t.Shifted)
		}
		a.printRestoredReaders(&t)
		asOf, stale := topicAsOf(&point, t.Topic)
		if t.There {
			asOf, stale = time.Time{}, false
		}
		if a.json {
			err = errors.Join(err, a.printJSON(struct {
				Topic   string    `json:"topic"`
				As      string    `json:"as"`
				There   bool      `json:"there"`
				Records uint64    `json:"records"`
				Backup  string    `json:"backup"`
				AsOf    time.Time `json:"as_of,omitzero"`
				Stale   bool      `json:"stale,omitempty"`
			}{t.Topic, t.As, t.There, t.Records, point.Name, asOf, stale}))
			continue
		}
		if !asOf.IsZero() {
			fmt.Fprintf(a.stderr, "topic %s is restored as of %s, from backup %s\n", t.As, formatMoment(asOf), point.Name)
		}
		line := fmt.Sprintf("restored %s as %s: records=%d", t.Topic, t.As, t.Records)
		if t.There {
			line = fmt.Sprintf("%s already exists and was not changed", t.As)
		}
		_, printed := fmt.Fprintln(a.stdout, line)
		err = errors.Join(err, printed)
	}
	return err
}
