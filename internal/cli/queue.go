package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

func (a *app) queueCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "queue",
		Short: "Claim and acknowledge records as a work queue",
		Long: "Consume a topic as a work queue. A queue delivers each record to one consumer at a time\n" +
			"until it is acknowledged. A queue is created on first use and starts at the oldest\n" +
			"record. A topic can have several independent queues.",
		Example: "  quire queue claim mails sender --max 10 --wait 20s\n  quire queue ack mails sender RECEIPT",
		GroupID: groupData,
	}
	for _, sub := range []*cobra.Command{
		a.queueClaimCommand(),
		a.receiptCommand("ack", "Acknowledge records as processed", "  quire queue ack mails sender RECEIPT", nil, (*client.Queue).Ack),
		a.queueCommitCommand(),
		a.queueNackCommand(), a.queueSnoozeCommand(), a.queueExtendCommand(),
		a.queueRejectCommand(),
		a.readersCommand("queues", (*client.Admin).Queues), a.queueDescribeCommand(), a.queueSetCommand(),
		a.queuePeekCommand(),
		a.pauseCommand(queueKind, true, "Claims get no records until the queue is resumed. Leases continue, and their records can\n"+
			"still be acknowledged."),
		a.pauseCommand(queueKind, false, "Waiting claims continue at once."),
		a.historyCommand(queueKind), a.queuePurgeCommand(), a.queueResetCommand(), a.queueClearMissedCommand(),
		a.deleteReaderCommand(queueKind, "Delete a queue and its dead letters"),
	} {
		cmd.AddCommand(a.withTopicCompletion(sub, cobra.ShellCompDirectiveNoFileComp))
	}
	cmd.AddCommand(a.queueDeadCommand(), a.queueJobCommand())
	return cmd
}

// withQueue is like withClient for the queue named by the first two arguments.
func (a *app) withQueue(ctx context.Context, args []string, request func(context.Context, *client.Queue) error) error {
	return a.withClient(ctx, func(ctx context.Context, c *client.Client) error { return request(ctx, c.Queue(args[0], args[1])) })
}

func (a *app) queueClaimCommand() *cobra.Command {
	var most int
	var lease, wait time.Duration
	cmd := &cobra.Command{
		Use:   "claim TOPIC QUEUE",
		Short: "Claim records for processing",
		Long: "Claim records for processing. Each is printed as its receipt, a tab and its value. Ack\n" +
			"it, nack it or extend its lease before the lease expires; otherwise it is redelivered.\n\n" +
			"In a cache or counter, each put, add or delete is a record. An add is printed as its\n" +
			"delta, and a delete has no value. --json adds the key, the sum and the expiry.",
		Example: "  quire queue claim mails sender\n  quire queue claim mails sender --max 100 --lease 5m --wait 20s --json",
		Args:    cobra.ExactArgs(2),
	}
	cmd.Flags().IntVar(&most, "max", 1, "maximum number of records to claim")
	durationVar(cmd.Flags(), &lease, "lease", 30*time.Second, "lease duration, from 1s to 12h")
	durationVar(cmd.Flags(), &wait, "wait", 0, "how long to wait if no record is available")
	consumer := cmd.Flags().String("consumer", "", "name under which the queue lists this consumer (default: host name and process ID)")
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withClientWait(ctx, wait, func(ctx context.Context, c *client.Client) error {
			jobs, err := c.Queue(args[0], args[1]).Claim(ctx, most, client.ClaimLease(lease), client.ClaimMaxWait(wait), client.ClaimConsumer(*consumer))
			if err != nil {
				return err
			}
			if len(jobs) == 0 {
				a.note("no record is available; `quire why` explains the cause")
			}
			out := bufio.NewWriter(a.stdout)
			for i := range jobs {
				if err := a.printJob(out, &jobs[i]); err != nil {
					return err
				}
			}
			return out.Flush()
		})
	})
	return cmd
}

func (a *app) printJob(out *bufio.Writer, job *client.Job) error {
	var line []byte
	if a.json {
		line = jsonl.AppendJob(nil, &jsonl.Job{
			Receipt: job.Receipt, Attempt: job.Attempt, Record: &job.Record, ID: job.ID, Counter: job.Counter != nil, Redriven: job.Redriven,
			MaxAttempts: job.MaxAttempts, LastAttempt: job.LastAttempt,
		})
	} else {
		line = a.appendPair(nil, []byte(job.Receipt), jobText(&job.Record, job.Counter))
	}
	_, err := out.Write(append(line, '\n'))
	return err
}

// receiptCommand returns a command that applies an operation, such as ack or extend, to a list of receipts.
func (a *app) receiptCommand(
	name, short, example string, flags func(*cobra.Command), settle func(*client.Queue, context.Context, ...string) error,
) *cobra.Command {
	cmd := &cobra.Command{
		Use:   name + " TOPIC QUEUE RECEIPT...",
		Short: short,
		Long: short + ".\n\n" +
			"Each receipt is handled separately. Receipts whose lease has expired are rejected and\n" +
			"listed, and the exit status is then 4.",
		Example: example,
		Args:    cobra.MinimumNArgs(3),
	}
	if flags != nil {
		flags(cmd)
	}
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withQueue(ctx, args, func(ctx context.Context, q *client.Queue) error {
			var refused client.RefusedError
			for receipts := range slices.Chunk(args[2:], client.MaxClaim) {
				var some *client.RefusedError
				if err := settle(q, ctx, receipts...); errors.As(err, &some) {
					refused.Receipts = append(refused.Receipts, some.Receipts...)
				} else if err != nil {
					return err
				}
			}
			if len(refused.Receipts) > 0 {
				return &refused
			}
			a.note("%s: done for %s", name, plural(len(args)-2, "record"))
			return nil
		})
	})
	return cmd
}

func (a *app) queueNackCommand() *cobra.Command {
	var delay time.Duration
	var reason string
	return a.receiptCommand("nack", "Release records for redelivery",
		"  quire queue nack mails sender RECEIPT --delay 1m --reason 'the server is down'",
		func(cmd *cobra.Command) {
			durationVar(cmd.Flags(), &delay, "delay", 0, "how long to wait before redelivery")
			reasonVar(cmd, &reason)
		},
		func(q *client.Queue, ctx context.Context, receipts ...string) error {
			return q.NackWithReason(ctx, reason, delay, receipts...)
		})
}

func (a *app) queueRejectCommand() *cobra.Command {
	var reason string
	return a.receiptCommand("reject", "Move records to the dead letters", "  quire queue reject mails sender RECEIPT --reason 'no such address'",
		func(cmd *cobra.Command) { reasonVar(cmd, &reason) },
		func(q *client.Queue, ctx context.Context, receipts ...string) error {
			return q.RejectWithReason(ctx, reason, receipts...)
		})
}

func reasonVar(cmd *cobra.Command, reason *string) {
	cmd.Flags().StringVar(reason, "reason", "", "error to store with each job, and with its dead letter")
}

func (a *app) queueExtendCommand() *cobra.Command {
	var lease time.Duration
	return a.receiptCommand("extend", "Extend the lease on claimed records", "  quire queue extend mails sender RECEIPT --lease 10m",
		func(cmd *cobra.Command) {
			durationVar(cmd.Flags(), &lease, "lease", 30*time.Second, "new lease duration from now, from 1s to 12h")
		},
		func(q *client.Queue, ctx context.Context, receipts ...string) error {
			return q.Extend(ctx, lease, receipts...)
		})
}

func (a *app) queueDescribeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "describe TOPIC QUEUE",
		Short:   "Show the depth, consumers and settings of a queue",
		Example: "  quire queue describe mails sender",
		Args:    cobra.ExactArgs(2),
	}
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withQueue(ctx, args, func(ctx context.Context, q *client.Queue) error {
			ctx, response := wire.Capture[*quirev1.DescribeQueueResponse](ctx)
			info, err := q.Describe(ctx)
			if err != nil {
				return err
			}
			if a.json {
				out, err := view.QueueOf(response.Last()).ForCLI()
				if err != nil {
					return err
				}
				return a.printJSON(out)
			}
			text := queueText(&info)
			if info.Counts != nil && a.terminal {
				text += "jobs       " + countsText(info.Counts) + "\n"
			}
			if r := info.Rates; r != nil && a.terminal {
				text += fmt.Sprintf("rates      %.2f/s processed, %.2f/s failed, over %v\n", r.Acked, r.Failed, r.Window.Round(time.Second))
			}
			_, err = fmt.Fprint(a.stdout, text)
			return err
		})
	})
	return cmd
}

func queueText(info *client.QueueDescription) string {
	text := fmt.Appendf(nil, "depth      %d\nin flight  %d\ndelayed    %d\ndead       %d\nmissed     %d\noldest     %.1fs\nsettings   %s\n",
		info.Depth, info.InFlight, info.Delayed, info.Dead, info.Missed, secondsSince(info.Oldest), formatSettings(info.Settings))
	if info.OverQuota > 0 {
		text = fmt.Appendf(text, "over quota %d\n", info.OverQuota)
	}
	if h := info.Holds; h != nil {
		if h.Suspects > 0 {
			text = fmt.Appendf(text, "suspects   %d\n", h.Suspects)
		}
		if h.Unreadable > 0 {
			text = fmt.Appendf(text, "unreadable %d: %s\n", h.Unreadable, printable(h.UnreadableError))
		}
		if h.Limit != "" {
			text = fmt.Appendf(text, "limited by %s\n", h.Limit)
		}
	}
	if len(info.Brokers) > 0 {
		text = fmt.Appendf(text, "brokers    %s\n", strings.Join(info.Brokers, " "))
	}
	if info.Paused {
		text = append(text, "paused     true\n"...)
	}
	for _, c := range info.Consumers {
		text = fmt.Appendf(text, "consumer   %s leases=%d idle=%.1fs\n", printable(c.Name), c.InFlight, secondsSince(c.LastClaim))
	}
	return string(text)
}

// countsText formats a queue's counts as name=value pairs, with ~ before an estimate.
func countsText(c *client.QueueCounts) string {
	about := ""
	if c.Estimated {
		about = "~"
	}
	return fmt.Sprintf("ready=%[1]s%[2]d leased=%[3]d delayed=%[1]s%[4]d retrying=%[1]s%[5]d blocked=%[1]s%[6]d",
		about, c.Ready, c.Leased, c.Delayed, c.Retrying, c.Blocked)
}

// formatSettings formats settings as sorted name=value pairs.
func formatSettings(values map[string]string) string {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(values)) {
		list = append(list, name+"="+values[name])
	}
	return strings.Join(list, " ")
}

func (a *app) queueSetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set TOPIC QUEUE KEY=VALUE...",
		Short: "Change settings of a queue",
		Long: "Change settings of a queue:\n\n" +
			"  max-attempts     number of deliveries before a record becomes a dead letter\n" +
			"                   (default 5; 0 means no limit)\n" +
			"  order            none, or key to deliver each key's records in order, one at a time\n" +
			"  backoff          delay after a record's first failed attempt, plus up to a fifth as\n" +
			"                   jitter; doubles with each attempt. With the default, 0, the workers of\n" +
			"                   the client libraries choose the delay, and a plain nack has none\n" +
			"  max-backoff      longest delay before a retry, unless a handler names one\n" +
			"                   (default 0, with which backoff grows to one hour)\n" +
			"  max-rate         deliveries to all workers in any period, such as 100/s or 5/10m\n" +
			"                   (default 0, no limit)\n" +
			"  max-concurrency  records leased to all workers at one time (default 0, no limit)",
		Example: "  quire queue set mails sender max-attempts=10 order=key\n  quire queue set mails sender backoff=10s max-rate=100/s",
		Args:    cobra.MinimumNArgs(3),
	}
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		values, err := parseSettings(args[2:])
		if err != nil {
			return err
		}
		return a.withQueue(ctx, args, func(ctx context.Context, q *client.Queue) error {
			all, err := q.Alter(ctx, values)
			if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(view.QueueSettings{Settings: view.Settings(all)})
			}
			_, err = fmt.Fprintln(a.stdout, formatSettings(all))
			return err
		})
	})
	return cmd
}
