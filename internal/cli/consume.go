package cli

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// consumeFlags holds the flags of consume.
type consumeFlags struct {
	from   client.From
	max    uint64
	follow bool
	key    *string
	// filters holds the key filter and the header filters.
	filters []client.FilterOption
	to      *client.From
	last    int
	id      string
	ids     bool
	format  string
	group   string
	member  string
	every   uint64
	// search is nil without --contains.
	search *valueSearch
}

func (a *app) consumeCommand() *cobra.Command {
	var f consumeFlags
	cmd := &cobra.Command{
		Use:   "consume TOPIC",
		Short: "Read and print the records of a topic",
		Long: "Print the records of a topic, in order per key. The command exits after the last record\n" +
			"that was committed when it started. With --follow it waits for new records until it is\n" +
			"interrupted.\n\n" +
			"--last N prints only the newest N records between --from and --to, oldest first and merged\n" +
			"by append time. The broker applies the filters, and a record must match all of them.\n\n" +
			"--contains TEXT searches the values, from the newest record backwards. It stops after --last\n" +
			"matches (default 100) or --scan bytes, and reports how far it got and the --to that continues it.\n\n" +
			"The last line on stderr is a cursor; pass it to --from to resume at that position. With\n" +
			"--json the cursor is the last line on stdout, and missing records (for example, removed\n" +
			"by retention) are reported as objects of type gap. With --key each record includes its\n" +
			"version, for `quire produce --if-version`. A cache tombstone has the field deleted and a\n" +
			"value with a TTL has the field expires; `quire produce --format jsonl` preserves both.\n\n" +
			"For a counter topic it prints the delta of each add, and =SUM where compaction has\n" +
			"replaced earlier adds; --json adds the fields delta and sum. On a terminal, control\n" +
			"characters in keys and values are escaped. A pipe or a file gets the exact bytes.\n\n" +
			"With --group the command joins a consumer group. The members share the topic's records\n" +
			"and the broker stores their progress; --from applies only to a new group. Records that\n" +
			"the next command in a pipe did not read, as with `| head`, are redelivered.",
		Example: "  quire consume orders\n" +
			"  quire consume orders --from 2016-01-01T00:00:00Z --max 10 --json\n" +
			"  quire consume orders --last 10 --header region=eu\n" +
			"  quire consume orders --contains ada@example.com --ignore-case\n" +
			"  quire consume orders --from 2h --to 1h --json --ids\n" +
			"  quire consume orders --from 90m --follow\n" +
			"  quire consume orders --key alice --follow --format kv",
		GroupID: groupData,
		Args:    cobra.ExactArgs(1),
	}
	flags := cmd.Flags()
	from := flags.String("from", "start", "start position: "+positionHelp)
	to := flags.String("to", "end", "stop at this position, which has the same forms as --from")
	flags.IntVar(&f.last, "last", 0, "print only the newest N records, at most 100000")
	flags.StringVar(&f.id, "id", "", "print only the record with this ID")
	flags.BoolVar(&f.ids, "ids", false, "with --json, add each record's ID as record_id; with --last or --id, also its Kafka partition and offset")
	headers := flags.StringArray("header", nil, "print only records with this header, as NAME=VALUE; repeatable")
	flags.Uint64Var(&f.max, "max", 0, "stop after this many records; 0 means no limit")
	flags.BoolVar(&f.follow, "follow", false, "keep waiting for new records at the end of the topic")
	key := flags.String("key", "", "print only records with this key")
	prefix := flags.String("key-prefix", "", "print only records whose key has this prefix")
	flags.StringVar(&f.format, "format", "value", "output format: value, or kv for key and value separated by a tab")
	flags.StringVar(&f.group, "group", "", "read as a member of this consumer group")
	flags.StringVar(&f.member, "member", "", "display name of this group member")
	flags.Uint64Var(&f.every, "commit-every", 0, "commit after at most this many records; 0 commits after each batch")
	search := addSearchFlags(cmd)
	cmd.MarkFlagsMutuallyExclusive("key", "key-prefix", "group")
	cmd.MarkFlagsMutuallyExclusive("to", "follow")
	cmd.MarkFlagsMutuallyExclusive("last", "max")
	for _, name := range []string{"to", "last", "header", "ids"} {
		cmd.MarkFlagsMutuallyExclusive("group", name)
	}
	for _, name := range []string{"from", "to", "last", "follow", "key", "key-prefix", "header", "group"} {
		cmd.MarkFlagsMutuallyExclusive("id", name)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if f.filters, err = parseHeaderFilters(*headers); err != nil {
			return err
		}
		if flags.Changed("key") {
			f.key, f.filters = key, append(f.filters, client.FilterKey([]byte(*key)))
		}
		if flags.Changed("key-prefix") {
			f.filters = append(f.filters, client.FilterKeyPrefix([]byte(*prefix)))
		}
		switch {
		case flags.Changed("last") && (f.last < 1 || f.last > maxLast):
			return usage("--last must be between 1 and %d, got %d", maxLast, f.last)
		case flags.Changed("id") && f.id == "":
			return usage("--id must not be empty")
		case f.ids && !a.json:
			return usage("--ids requires --json")
		}
		if err := search.applyTo(cmd, &f); err != nil {
			return err
		}
		if f.format != "value" && f.format != "kv" {
			return usage("--format must be value or kv, got %q", f.format)
		}
		consume := a.consume
		if flags.Changed("group") {
			if f.group == "" {
				return usage("--group must not be empty")
			}
			consume = a.consumeGroup
		}
		return a.run(func(ctx context.Context, args []string) (err error) {
			if f.from, err = a.parsePosition(*from); err != nil {
				return err
			}
			if flags.Changed("to") {
				f.to = new(client.From)
				if *f.to, err = a.parsePosition(*to); err != nil {
					return err
				}
			}
			return consume(ctx, args[0], f)
		})(cmd, args)
	}
	return cmd
}

// recordReader is the interface that consume needs from both a bounded read and a subscription.
type recordReader interface {
	All() iter.Seq2[record.Record, error]
	Cursor() string
	Version() string
	RecordID() string
}

func (a *app) consume(ctx context.Context, topic string, f consumeFlags) error {
	c, err := a.dialFor(ctx, f.follow)
	if err != nil {
		return err
	}
	defer c.Close()
	reading, stop := context.WithCancel(ctx)
	defer stop()
	r, err := openReader(reading, c, topic, f)
	if err != nil {
		return err
	}

	p := a.newPrinter(f, stop)
	p.isCounter = a.counterDetector(reading, c, topic)
	if f.ids {
		p.recordID = r.RecordID
		if stored, ok := r.(*storedReader); ok {
			p.kafkaPosition = stored.kafkaPosition
		}
	}
	err = p.print(r, f.max)
	if e := p.flush(); e != nil {
		err = e
	}
	switch {
	case isPipe(err):
		return err
	case err != nil && f.follow && ctx.Err() != nil:
		// An interrupt is the normal way to stop --follow.
		err = nil
	case err != nil:
		err = &cliError{err: err, printed: true, exit: a.printError(err)}
	case f.search != nil:
		err = a.printProgress(&f.search.progress)
	}
	if e := a.printCursor(r.Cursor()); err == nil {
		err = e
	}
	return err
}

// openReader returns the reader that the flags select: one record, the newest records, a subscription, or a read up
// to --to or the current end of the topic.
func openReader(ctx context.Context, c *client.Client, topic string, f consumeFlags) (recordReader, error) {
	switch {
	case f.id != "":
		return readByID(ctx, c, topic, f.id)
	case f.last > 0:
		return readLast(ctx, c, topic, f)
	}
	reads := []client.ReadOption{client.ReadReuseMemory()} // the printer keeps nothing of a record
	var subscribes []client.SubscribeOption
	for _, filter := range f.filters {
		reads, subscribes = append(reads, filter), append(subscribes, filter)
	}
	if f.to != nil {
		reads = append(reads, client.ReadTo(*f.to))
	}
	if f.follow {
		return c.Subscribe(ctx, topic, f.from, subscribes...)
	}
	return c.Read(ctx, topic, f.from, reads...)
}

// printCursor prints the cursor from which to resume: to stdout with --json, and otherwise to stderr.
func (a *app) printCursor(cursor string) error {
	if cursor == "" {
		return nil
	}
	if a.json {
		return a.printJSON(struct {
			Type   string `json:"type"`
			Cursor string `json:"cursor"`
		}{"cursor", cursor})
	}
	if a.terminal && isTerminal(a.stderr) {
		cursor = "cursor: " + cursor // otherwise it would look like one more record
	}
	_, err := fmt.Fprintln(a.stderr, cursor)
	return err
}

// print prints the records and gaps from r. It stops after max records, unless max is 0.
func (p *printer) print(r recordReader, max uint64) error {
	var n uint64
	for rec, err := range r.All() {
		var gap *client.GapError
		switch {
		case errors.As(err, &gap):
			err = p.gap(gap.Gap)
		case err == nil:
			version := ""
			if p.versions {
				version = r.Version()
			}
			err = p.record(rec, version)
			n++
		}
		if err != nil {
			return err
		}
		if n == max && max > 0 {
			return nil
		}
	}
	return nil
}
