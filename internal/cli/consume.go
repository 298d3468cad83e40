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
	prefix *string
	format string
	group  string
	member string
	every  uint64
}

func (a *app) consumeCommand() *cobra.Command {
	var f consumeFlags
	cmd := &cobra.Command{
		Use:   "consume TOPIC",
		Short: "Read and print the records of a topic",
		Long: "Print the records of a topic, in order per key. The command exits after the last record\n" +
			"that was committed when it started. With --follow it waits for new records until it is\n" +
			"interrupted.\n\n" +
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
			"  quire consume orders --from 90m --follow\n" +
			"  quire consume orders --key alice --follow --format kv",
		GroupID: groupData,
		Args:    cobra.ExactArgs(1),
	}
	flags := cmd.Flags()
	from := flags.String("from", "start", "start position: "+positionHelp)
	flags.Uint64Var(&f.max, "max", 0, "stop after this many records; 0 means no limit")
	flags.BoolVar(&f.follow, "follow", false, "keep waiting for new records at the end of the topic")
	key := flags.String("key", "", "print only records with this key")
	prefix := flags.String("key-prefix", "", "print only records whose key has this prefix")
	flags.StringVar(&f.format, "format", "value", "output format: value, or kv for key and value separated by a tab")
	flags.StringVar(&f.group, "group", "", "read as a member of this consumer group")
	flags.StringVar(&f.member, "member", "", "display name of this group member")
	flags.Uint64Var(&f.every, "commit-every", 0, "commit after at most this many records; 0 commits after each batch")
	cmd.MarkFlagsMutuallyExclusive("key", "key-prefix", "group")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if flags.Changed("key") {
			f.key = key
		}
		if flags.Changed("key-prefix") {
			f.prefix = prefix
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
	}
	if e := a.printCursor(r.Cursor()); err == nil {
		err = e
	}
	return err
}

// openReader starts a subscription if --follow is set, and otherwise a read up to the current end of the topic.
func openReader(ctx context.Context, c *client.Client, topic string, f consumeFlags) (recordReader, error) {
	var reads []client.ReadOption
	var subscribes []client.SubscribeOption
	filter := func(by client.FilterOption) { reads, subscribes = append(reads, by), append(subscribes, by) }
	switch {
	case f.key != nil:
		filter(client.FilterKey([]byte(*f.key)))
	case f.prefix != nil:
		filter(client.FilterKeyPrefix([]byte(*f.prefix)))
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
