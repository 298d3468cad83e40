package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/kafkaimport"
	"github.com/quirelog/quire/status"
)

func (a *app) importCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "import",
		Short:   "Copy topics and group positions from Kafka",
		Long:    "Copy data from another system. To create topics from a file, use `quire apply`.",
		Example: "  quire import kafka --from kafka-1:9092 --topic orders",
		GroupID: groupData,
	}
	cmd.AddCommand(a.importKafkaCommand())
	return cmd
}

// importFlags holds the flags of quire import kafka.
type importFlags struct {
	source                sourceFlags
	topics, groups        []string
	into, as, to, rejects string
	follow                bool
	options               kafkaimport.Config
}

func (a *app) importKafkaCommand() *cobra.Command {
	var f importFlags
	cmd := &cobra.Command{
		Use:   "kafka",
		Short: "Copy topics and group positions from a Kafka cluster",
		Long: "Copy the committed records of Kafka topics, partition by partition, with their offsets, keys,\n" +
			"headers and times. Each gains the header " + kafkaimport.OriginHeader + ". The same\n" +
			"command resumes an interrupted import without duplicates. Its progress is in the cache\n" +
			kafkaimport.StateTopic + ". The source is only read. A new copy has no retention, and\n" +
			"the import fails if records are deleted from it.\n\n" +
			"To cut over, run it with --follow, stop the producers and consumers, and run it once more\n" +
			"with --groups. The source's password comes from --sasl-password-file or " + passwordVariable + ".",
		Example: "  quire import kafka --from kafka-1:9092 --topic orders --follow\n" +
			"  quire import kafka --from kafka-1:9092 --topic orders --groups billing --to quire-1:9092\n" +
			"  quire import kafka --from kafka-1:9093 --tls --sasl scram-sha-512 --sasl-user mover --topic orders --elastic",
		Args: cobra.NoArgs,
		RunE: a.run(func(ctx context.Context, _ []string) error {
			if err := f.check(); err != nil {
				return err
			}
			return explainImport(a.importKafka(ctx, &f))
		}),
	}
	flags := cmd.Flags()
	f.source.add(flags)
	flags.StringSliceVar(&f.topics, "topic", nil, "topics to copy")
	flags.StringVar(&f.into, "into", "", "`NAME` of the copy, if there is one topic (default: its name at the source)")
	flags.BoolVar(&f.options.Elastic, "elastic", false, "copy into topics without partitions, which only native clients can use")
	flags.BoolVar(&f.options.Renumber, "renumber", false, "give a new copy offsets from 0 without gaps, instead of the source's")
	flags.BoolVar(&f.follow, "follow", false, "keep copying new records until interrupted")
	flags.StringSliceVar(&f.groups, "groups", nil, "consumer groups whose positions to copy; they must have no members")
	flags.StringVar(&f.as, "as", "", "`KIND` of group to create: kafka or native (default: kafka, or native with --elastic)")
	flags.StringVar(&f.to, "to", "", "`HOST:PORT` of Quire's Kafka port, which Kafka groups need")
	flags.StringVar(&f.rejects, "rejects", "", "append records that exceed Quire's limits to this `FILE` and continue")
	flags.BoolVar(&f.options.SkipDeleted, "skip-deleted", false, "continue if the source has deleted records before they were copied")
	flags.BoolVar(&f.options.AllowOtherWriters, "allow-other-writers", false, "continue if another writer has appended to the copy")
	flags.BoolVar(&f.options.AcceptLoss, "accept-loss", false, "continue if the copy's retention or a trim deletes imported records")
	return cmd
}

func (f *importFlags) check() error {
	if f.as == "" && f.options.Elastic {
		f.as = "native"
	}
	switch f.as = cmp.Or(f.as, "kafka"); {
	case len(f.source.addresses) == 0 || len(f.topics) == 0:
		return usage("--from and --topic are required")
	case len(slices.Compact(slices.Sorted(slices.Values(f.topics)))) < len(f.topics):
		return usage("--topic names a topic twice")
	case f.into != "" && len(f.topics) > 1:
		return usage("--into needs exactly one topic, got %d", len(f.topics))
	case f.as != "kafka" && f.as != "native":
		return usage("--as must be kafka or native, got %q; --into renames a topic", f.as)
	case f.as == "kafka" && f.options.Elastic:
		return usage("--as kafka cannot be used with --elastic: Kafka clients see only topics with partitions")
	case f.options.Renumber && f.options.Elastic:
		return usage("--renumber cannot be used with --elastic: a topic without partitions has no offsets")
	case f.follow && len(f.groups) > 0:
		return usage("--groups cannot be used with --follow: stop the consumers, and then run the import once more with --groups")
	case f.as == "kafka" && len(f.groups) > 0 && f.to == "":
		return usage("--groups needs --to with the address of Quire's Kafka port, or --as native")
	}
	return nil
}

// explainImport replaces the hints that would be about Quire when the error may be about the source.
func explainImport(err error) error {
	if _, hinted := errors.AsType[*cliError](err); hinted || err == nil || status.CodeOf(err) == status.UsageError {
		return err
	}
	return withHint(err, "fix the cause and run the import again, which keeps what it has copied; see `quire import kafka --help`")
}

func (a *app) importKafka(ctx context.Context, f *importFlags) error {
	endpoint, err := a.sourceEndpoint(&f.source)
	if err != nil {
		return err
	}
	run := importRun{a: a, flags: f, progress: &importProgress{a: a, reported: time.Now()}}
	if run.source, err = kafkaimport.OpenSource(endpoint); err != nil {
		return err
	}
	defer run.source.Close()
	if f.rejects != "" {
		if f.options.Rejects, err = kafkaimport.OpenRejectFile(f.rejects); err != nil {
			return err
		}
		defer f.options.Rejects.Close()
	}
	if run.client, err = a.dialFor(ctx, f.follow); err != nil {
		return err
	}
	defer run.client.Close()
	defer run.close()
	return run.do(ctx)
}

// importRun is one run of quire import kafka.
type importRun struct {
	a        *app
	flags    *importFlags
	source   *kafkaimport.Source
	client   *client.Client
	progress *importProgress
	imports  []*kafkaimport.Import
}

func (r *importRun) close() {
	for _, im := range r.imports {
		im.Close()
	}
}

func (r *importRun) do(ctx context.Context) error {
	// The groups are read first, so that the copy reaches their offsets.
	var groups []kafkaimport.Group
	for _, name := range r.flags.groups {
		g, err := r.source.Group(ctx, name, r.flags.topics)
		if err != nil {
			return err
		}
		groups = append(groups, g)
	}
	for i, topic := range r.flags.topics {
		cfg := r.flags.options
		cfg.Source, cfg.Client, cfg.Topic, cfg.Into = r.source, r.client, topic, cmp.Or(r.flags.into, topic)
		cfg.Warn, cfg.Progress = r.warn, func(s kafkaimport.Status) { r.progress.update(i, s) }
		cfg.GroupProgress, cfg.Groups = r.progress.report, r.flags.groups
		im, err := kafkaimport.Open(ctx, cfg)
		if err != nil {
			return err
		}
		r.imports, r.progress.topics = append(r.imports, im), append(r.progress.topics, im.Status())
	}
	err := r.copy(ctx)
	r.progress.end()
	if r.flags.follow && ctx.Err() != nil && !errors.Is(err, kafkaimport.ErrLoss) {
		err = nil
	}
	if err := errors.Join(err, r.printTopics(err == nil)); err != nil || len(groups) == 0 {
		return err
	}
	return r.importGroups(ctx, groups)
}

func (r *importRun) warn(format string, args ...any) {
	r.progress.end()
	fmt.Fprintln(r.a.stderr, "quire: warning:", oneLine(fmt.Sprintf(format, args...)))
}

// followInterval is the pause between two checks for new records.
const followInterval = 500 * time.Millisecond

func (r *importRun) copy(ctx context.Context) error {
	catchUp := (*kafkaimport.Import).CatchUp
	if r.flags.follow {
		catchUp = (*kafkaimport.Import).CatchUpThroughOutages
		r.source.WaitOutOutages(func(err error) { r.warn("still trying: %v", err) })
	}
	for first := true; ; first = false {
		for _, im := range r.imports {
			if err := catchUp(im, ctx); err != nil {
				return err
			}
		}
		if !r.flags.follow {
			return r.verify(ctx)
		}
		if first {
			r.progress.end()
			fmt.Fprintln(r.a.stderr, "caught up; following the source until interrupted")
		}
		select {
		case <-time.After(followInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// verify checks all topics again, since the first may have lost records while the others were copied.
func (r *importRun) verify(ctx context.Context) (err error) {
	for _, im := range r.imports {
		err = errors.Join(err, im.Verify(ctx))
	}
	return err
}

func (r *importRun) printTopics(complete bool) (err error) {
	for _, im := range r.imports {
		s := im.Status()
		if s.Rejected > 0 {
			r.warn("topic %s: %s did not fit Quire's limits; see %s", s.Topic, plural(s.Rejected, "record"), r.flags.rejects)
		}
		if complete && !r.flags.follow && s.Remaining > 0 {
			r.warn("topic %s: open transactions or new records remain at the source; run the import again", s.Topic)
		}
		if advice := im.RetentionAdvice(); complete && advice != "" {
			fmt.Fprintln(r.a.stderr, "quire: note:", oneLine(advice))
		}
		lost := ""
		if s.Lost > 0 {
			lost = fmt.Sprint(" lost=", s.Lost)
		}
		err = errors.Join(err, r.print(s, "topic %s into %s: copied=%d total=%d rejected=%d deleted=%d remaining=%d%s",
			s.Topic, s.Into, s.Copied, s.Total, s.Rejected, s.Deleted, s.Remaining, lost))
	}
	return err
}

// print writes a result as JSON or as a line of text.
func (r *importRun) print(result any, format string, args ...any) error {
	if r.a.json {
		return r.a.printJSON(result)
	}
	_, err := fmt.Fprintln(r.a.stdout, printable(fmt.Sprintf(format, args...)))
	return err
}

func (r *importRun) importGroups(ctx context.Context, groups []kafkaimport.Group) error {
	var into kafkaimport.Groups = kafkaimport.NativeGroups{}
	if r.flags.as == "kafka" {
		endpoint, err := r.a.kafkaPortEndpoint(r.flags.to)
		if err != nil {
			return err
		}
		port, err := kafkaimport.OpenKafkaGroups(endpoint, r.source)
		if err != nil {
			return err
		}
		defer port.Close()
		into = port
	}
	var failed []string
	for _, g := range groups {
		for _, im := range r.imports {
			// A failed condition concerns only this group, so the others are still imported.
			if err := r.importGroup(ctx, im, g, into); status.CodeOf(err) == status.ConditionFailed && !errors.Is(err, kafkaimport.ErrLoss) {
				r.warn("%v", err)
				failed = append(failed, g.Name)
			} else if err != nil {
				return err
			}
		}
	}
	if len(failed) > 0 {
		return status.New(status.ConditionFailed, "these groups were not imported, for the reasons above: %s", strings.Join(slices.Compact(failed), ", "))
	}
	return nil
}

func (r *importRun) importGroup(ctx context.Context, im *kafkaimport.Import, g kafkaimport.Group, into kafkaimport.Groups) error {
	switch s, found, err := im.ImportGroup(ctx, g, into); {
	case err != nil || !found:
		return err
	case s.Unchanged:
		return r.print(s, "%s group %s of %s: already imported with these offsets, and not changed", s.Kind, s.Group, s.Into)
	default:
		return r.print(s, "%s group %s of %s: lag=%d repeats=%d", s.Kind, s.Group, s.Into, s.Lag, s.Repeats)
	}
}

// importProgress shows a bar on a terminal until the import has caught up. Otherwise it prints a line now and then, unless
// nothing has changed.
type importProgress struct {
	a      *app
	topics []kafkaimport.Status
	bar    *meter
	// total is the number of offsets that remained when the bar started.
	total    int64
	reported time.Time
	last     string
}

// importReportInterval is the shortest time between two lines of progress.
const importReportInterval = 5 * time.Second

func (p *importProgress) update(topic int, s kafkaimport.Status) {
	p.topics[topic] = s
	var copied uint64
	var remaining int64
	for _, t := range p.topics {
		copied, remaining = copied+t.Copied, remaining+t.Remaining
	}
	if p.bar == nil {
		p.bar, p.total = p.a.meter("import", remaining, plainCount), remaining
	}
	p.bar.Set(max(p.total-remaining, 0))
	if p.bar.bar == nil {
		p.report(fmt.Sprintf("copied=%d remaining=%d", copied, remaining))
	}
}

// report prints a line of progress if one is due.
func (p *importProgress) report(line string) {
	if line != p.last && time.Since(p.reported) >= importReportInterval {
		fmt.Fprintln(p.a.stderr, printable(line))
		p.reported, p.last = time.Now(), line
	}
}

// end removes the bar. Later progress is shown as lines.
func (p *importProgress) end() {
	if p.bar != nil {
		p.bar.End()
		p.bar = &meter{}
	}
}
