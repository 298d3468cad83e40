package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/vbauerster/mpb/v8/decor"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// produceFlags holds the flags of produce.
type produceFlags struct {
	key       *string
	value     *string
	messageID *string
	headers   []string
	shape     inputFormat
	delay     time.Duration
	cond      conditionFlags
	ids       bool
}

// extras holds the headers and the delay that the flags add to every record.
type extras struct {
	headers []record.Header
	delay   time.Duration
	// stderr receives warnings about the input.
	stderr io.Writer
}

func (e *extras) add(it *item) {
	if it.warning != "" {
		fmt.Fprintf(e.stderr, "quire: %s\n", oneLine(it.warning))
	}
	rec := &it.rec
	if len(e.headers) > 0 {
		rec.Headers = append(rec.Headers[:len(rec.Headers):len(rec.Headers)], e.headers...)
	}
	if e.delay > 0 {
		rec.NotBefore = time.Now().Add(e.delay)
	}
}

func (a *app) produceCommand() *cobra.Command {
	var f produceFlags
	cmd := &cobra.Command{
		Use:   "produce TOPIC [FILE|-]",
		Short: "Write records from a file, stdin or the command line",
		Long: "Write records to a topic. Without FILE, or with -, they are read from stdin.\n\n" +
			"  --format lines   each line is a value (lines end with LF or CRLF)\n" +
			"  --format csv     the first line is the header; each following row is a value,\n" +
			"                   unchanged except for its line ending; empty rows are skipped\n" +
			"  --format jsonl   each line is an object with key, value, headers and time, as\n" +
			"                   printed by `quire consume --json`; or any object, with fields\n" +
			"                   selected by --key-field, --value-field, --id-field or --time-field,\n" +
			"                   also as a path such as user.id\n\n" +
			"Input is UTF-8, or UTF-16 with a byte order mark, and may be compressed with gzip or\n" +
			"zstd. Times without a time zone are UTC. Ambiguous input is rejected, and the error\n" +
			"names the flag that resolves it.\n\n" +
			"The last line on stdout is produced=N bytes=N seconds=S: the number of acknowledged\n" +
			"records and the size of their keys, values and headers. Unacknowledged records are\n" +
			"reported on stderr, and the exit status is then 1.\n\n" +
			fmt.Sprintf("With --id-field or --message-id, a record with the same key and ID is stored once within\n"+
				"the topic's duplicate-window (2 minutes by default), even if the input is loaded again.\n"+
				"A range keeps %d IDs; the command warns when it has to drop some early.\n", producers.MaxMessages) +
			"Duplicates count as produced. Their number is reported on stderr, or as \"duplicates\" with --json.\n\n" +
			"With --ids, stdout has one line for each acknowledged record: the ID that `quire queue job`\n" +
			"takes. A duplicate has the ID of its original. --json adds the number of the input line,\n" +
			"and \"duplicate\":true for a duplicate.\n\n" +
			"With --if-absent or --if-version, all records must have the same key and are written as\n" +
			"one atomic batch, and the last line ends with version=V. The topic must have been\n" +
			"created with --key-index.",
		Example: "  quire produce orders --key alice --value 'two apples'\n" +
			"  quire produce quakes earthquakes.csv --format csv --key-field Source\n" +
			"  quire produce orders orders.csv.gz --format csv --key-field customer --id-field number\n" +
			"  quire produce events events.jsonl --format jsonl --key-field user --time-field at\n" +
			"  quire consume quakes --json | quire produce copy --format jsonl\n" +
			"  quire produce accounts --key ada --value 'opened' --if-absent",
		GroupID: groupData,
		Args:    cobra.RangeArgs(1, 2),
	}
	flags := cmd.Flags()
	key := flags.String("key", "", "key for records that do not have their own")
	value := flags.String("value", "", "write one record with this value; - reads the value from stdin")
	flags.StringArrayVar(&f.headers, "header", nil, "add a header k=v to all records; may be repeated")
	f.shape.add(flags)
	id := flags.String("message-id", "",
		"message ID of the --value record; repeats are deduplicated within the topic's duplicate-window")
	durationVar(flags, &f.delay, "delay", 0,
		"delay delivery by queues for this long; other consumers see the records immediately")
	f.cond.changed = flags.Changed
	flags.BoolVar(&f.cond.absent, "if-absent", false, "write the records only if the key has no record yet")
	flags.StringVar(&f.cond.version, "if-version", "", "write the records only if the key's newest record has this version")
	flags.BoolVar(&f.ids, "ids", false, "print the ID of each acknowledged record, in order")
	cmd.MarkFlagsMutuallyExclusive("if-absent", "if-version")
	cmd.MarkFlagsMutuallyExclusive("ids", "if-absent")
	cmd.MarkFlagsMutuallyExclusive("ids", "if-version")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if flags.Changed("key") {
			f.key = key
		}
		if flags.Changed("value") {
			f.value = value
		}
		if flags.Changed("message-id") {
			f.messageID = id
		}
		return a.run(func(ctx context.Context, args []string) error { return a.produce(ctx, args, f) })(cmd, args)
	}
	return cmd
}

func (a *app) produce(ctx context.Context, args []string, f produceFlags) error {
	headers, err := parseHeaders(f.headers)
	if err != nil {
		return err
	}
	with := &extras{headers, f.delay, a.stderr}
	in, err := a.input(args[1:], &f)
	if err != nil {
		return err
	}
	defer in.Close()
	if conditions := f.cond.options(); len(conditions) > 0 {
		return a.append(ctx, args[0], in, with, conditions[0])
	}
	c, err := a.dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	topic, err := a.lookUp(ctx, c, args[0])
	if err != nil {
		return err
	}

	p := newProduceRun(c, topic, with, a.timeout)
	if f.ids {
		p.ids = &idPrinter{out: a.stdout, json: a.json, flagsDuplicates: a.json && flagsDuplicates(ctx, c, a.timeout)}
	}
	begin := time.Now()
	bar := a.meter("", in.size, decor.SizeB1024(0))
	err = p.run(ctx, in, func() { bar.Set(in.read.Load()) })
	bar.End()
	if status.CodeOf(err) == status.UsageError {
		return err
	}
	if err := a.printProduced(p.snapshot(), time.Since(begin), p.ids); err != nil {
		return err
	}
	if status.CodeOf(err) == status.Timeout && isReadOnly(ctx, c) {
		err = status.New(status.Timeout, "the cluster is read-only: `quire cluster read-only` shows why")
	}
	return p.reportFailures(a.stderr, err)
}

// isReadOnly reports whether the cluster is known to be read-only. A producer retries that rejection without reporting it.
func isReadOnly(ctx context.Context, c *client.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	state, err := c.Admin().ReadOnly(ctx)
	return err == nil && state.ReadOnly
}

// lookUp fetches the topic's settings, so that a wrong name or type is reported before any input is consumed.
func (a *app) lookUp(ctx context.Context, c *client.Client, topic string) (client.Topic, error) {
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	d, err := c.Admin().DescribeTopic(ctx, topic)
	if err == nil && d.Type == "counter" {
		err = withHint(status.New(status.WrongTopicType, "cannot produce records to topic %q: it is a counter", topic),
			"use `quire counter add %s KEY DELTA`", topic)
	}
	return d.Topic, err
}

// printProduced prints the summary line of produce. If ids is not nil, stdout is reserved for the IDs, unless it is JSON.
func (a *app) printProduced(r result, took time.Duration, ids *idPrinter) error {
	out := a.stdout
	if ids != nil {
		if out = a.stderr; ids.err != nil {
			return ids.err
		}
	}
	if a.json {
		return a.printJSON(a.withDuplicates(map[string]any{
			"produced": r.acked, "bytes": r.bytes, "seconds": took.Seconds(), "failed": r.unacked(),
		}))
	}
	a.noteDuplicates(r.acked)
	_, err := fmt.Fprintf(out, "produced=%d bytes=%d seconds=%.3f\n", r.acked, r.bytes, took.Seconds())
	return err
}

// withDuplicates adds the number of duplicates to a JSON summary, if there were any.
func (a *app) withDuplicates(summary map[string]any) map[string]any {
	if n := a.duplicates.Load(); n > 0 {
		summary["duplicates"] = n
	}
	return summary
}

// noteDuplicates reports duplicates among the produced records. It uses stderr, because scripts parse the summary line.
func (a *app) noteDuplicates(produced uint64) {
	if n := a.duplicates.Load(); n > 0 {
		fmt.Fprintf(a.stderr, "quire: dropped %s of %s: the topic already has the same key and message ID\n",
			plural(n, "duplicate"), plural(produced, "record"))
	}
}

// flagsDuplicates reports whether the cluster says which records of a batch were duplicates.
func flagsDuplicates(ctx context.Context, c *client.Client, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	login, err := c.Admin().Whoami(ctx)
	return err == nil && feature.Level(login.FeatureLevel).Has(feature.DuplicateFlags)
}

// parseHeaders parses the k=v values of --header.
func parseHeaders(pairs []string) ([]record.Header, error) {
	var headers []record.Header
	for _, pair := range pairs {
		k, v, ok := strings.Cut(pair, "=")
		if !ok || k == "" {
			return nil, usage("--header must be k=v, got %q", pair)
		}
		headers = append(headers, record.Header{Key: k, Value: []byte(v)})
	}
	return headers, nil
}

// idPrinter prints the IDs of acknowledged records. Only the producer's callbacks use it until the producer is closed.
type idPrinter struct {
	out  io.Writer
	json bool
	// flagsDuplicates is set if the lines say whether each record was a duplicate.
	flagsDuplicates bool
	// err is the first error of a write.
	err error
}

func (p *idPrinter) print(line uint64, res client.ProduceResult) {
	switch id := res.ID; {
	case p.err != nil:
	case res.Duplicate:
		_, p.err = fmt.Fprintf(p.out, "{\"line\":%d,\"id\":%q,\"duplicate\":true}\n", line, id)
	case p.json:
		_, p.err = fmt.Fprintf(p.out, "{\"line\":%d,\"id\":%q}\n", line, id)
	default:
		_, p.err = fmt.Fprintln(p.out, id)
	}
}
