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
)

func (a *app) queueCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "queue",
		Short: "Work on a topic's records one by one: claim, ack, dead letters",
		Long: "Work on a topic's records one by one. A queue hands each record to one consumer at a\n" +
			"time, until one has acknowledged it. It exists from its first use on, and begins with\n" +
			"the oldest record; a topic may have any number of them.",
		Example: "  quire queue claim mails sender --max 10 --wait 20s\n  quire queue ack mails sender RECEIPT",
		GroupID: groupData,
	}
	for _, sub := range []*cobra.Command{
		a.queueClaimCommand(),
		a.receiptCommand("ack", "Settle records for good", "  quire queue ack mails sender RECEIPT", nil, (*client.Queue).Ack),
		a.queueNackCommand(), a.queueExtendCommand(),
		a.queueRejectCommand(),
		a.readersCommand("queues", (*client.Client).Queues), a.queueDescribeCommand(), a.queueSetCommand(),
		a.deleteReaderCommand("QUEUE", "Forget a queue and its dead letters", func(ctx context.Context, c *client.Client, topic, name string) error {
			return c.Queue(topic, name).Delete(ctx)
		}),
	} {
		cmd.AddCommand(a.withTopicCompletion(sub, cobra.ShellCompDirectiveNoFileComp))
	}
	cmd.AddCommand(a.queueDeadCommand())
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
		Short: "Take records to work on",
		Long: "Take records to work on. Each is printed as its receipt, a tab and its value, and is\n" +
			"yours until the lease ends: acknowledge it by then, extend the lease, or give it back.",
		Example: "  quire queue claim mails sender\n  quire queue claim mails sender --max 100 --lease 5m --wait 20s --json",
		Args:    cobra.ExactArgs(2),
	}
	cmd.Flags().IntVar(&most, "max", 1, "take at most so many")
	durationVar(cmd.Flags(), &lease, "lease", 30*time.Second, "how long they are yours, 1s to 12h")
	durationVar(cmd.Flags(), &wait, "wait", 0, "how long to wait for a first one")
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withClientWait(ctx, wait, func(ctx context.Context, c *client.Client) error {
			jobs, err := c.Queue(args[0], args[1]).Claim(ctx, most, client.Lease(lease), client.WaitFor(wait))
			if err != nil {
				return err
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
		line = jsonl.AppendJob(nil, &jsonl.Job{Receipt: job.Receipt, Attempt: job.Attempt, Record: &job.Record, ID: job.ID})
	} else {
		line = a.appendPair(nil, []byte(job.Receipt), job.Value)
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
		Long: short + ". Each receipt is looked at by itself: those whose lease has ended are refused\n" +
			"and named, and the exit status is 4 then.",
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
			return nil
		})
	})
	return cmd
}

func (a *app) queueNackCommand() *cobra.Command {
	var delay time.Duration
	var reason string
	return a.receiptCommand("nack", "Give records back to be handed out again",
		"  quire queue nack mails sender RECEIPT --delay 1m --reason 'the server is down'",
		func(cmd *cobra.Command) {
			durationVar(cmd.Flags(), &delay, "delay", 0, "how long they are not to be handed out")
			reasonVar(cmd, &reason)
		},
		func(q *client.Queue, ctx context.Context, receipts ...string) error {
			return q.NackWithReason(ctx, reason, delay, receipts...)
		})
}

func (a *app) queueRejectCommand() *cobra.Command {
	var reason string
	return a.receiptCommand("reject", "Make dead letters of records", "  quire queue reject mails sender RECEIPT --reason 'no such address'",
		func(cmd *cobra.Command) { reasonVar(cmd, &reason) },
		func(q *client.Queue, ctx context.Context, receipts ...string) error {
			return q.RejectWithReason(ctx, reason, receipts...)
		})
}

func reasonVar(cmd *cobra.Command, reason *string) {
	cmd.Flags().StringVar(reason, "reason", "", "why, for those that become dead letters")
}

func (a *app) queueExtendCommand() *cobra.Command {
	var lease time.Duration
	return a.receiptCommand("extend", "Keep records for longer", "  quire queue extend mails sender RECEIPT --lease 10m",
		func(cmd *cobra.Command) {
			durationVar(cmd.Flags(), &lease, "lease", 30*time.Second, "how long they are yours from now on, 1s to 12h")
		},
		func(q *client.Queue, ctx context.Context, receipts ...string) error {
			return q.Extend(ctx, lease, receipts...)
		})
}

func (a *app) queueDescribeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "describe TOPIC QUEUE",
		Short:   "Show how a queue is doing",
		Example: "  quire queue describe mails sender",
		Args:    cobra.ExactArgs(2),
	}
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withQueue(ctx, args, func(ctx context.Context, q *client.Queue) error {
			info, err := q.Describe(ctx)
			if err != nil {
				return err
			}
			if a.json {
				object := map[string]any{
					"depth": info.Depth, "in_flight": info.InFlight, "delayed": info.Delayed, "dead": info.Dead,
					"missed": info.Missed, "oldest_seconds": secondsSince(info.Oldest), "settings": settingsJSON(info.Settings),
				}
				if len(info.Brokers) > 0 {
					object["brokers"] = info.Brokers
				}
				return a.printJSON(object)
			}
			_, err = fmt.Fprintf(a.stdout, "depth      %d\nin flight  %d\ndelayed    %d\ndead       %d\nmissed     %d\noldest     %.1fs\nsettings   %s\n",
				info.Depth, info.InFlight, info.Delayed, info.Dead, info.Missed, secondsSince(info.Oldest), formatSettings(info.Settings))
			if err == nil && len(info.Brokers) > 0 {
				_, err = fmt.Fprintf(a.stdout, "brokers    %s\n", strings.Join(info.Brokers, " "))
			}
			return err
		})
	})
	return cmd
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
		Long: "Change settings of a queue: max-attempts is how often a record is handed out before it\n" +
			"becomes a dead letter (5; 0 is no limit), order is key to hand out at most one record\n" +
			"of a key at a time, in their order, or none. backoff is how long a record that was not\n" +
			"settled waits after its first attempt, twice as long after each other one and an hour at\n" +
			"most (0).",
		Example: "  quire queue set mails sender max-attempts=10 order=key\n  quire queue set mails sender backoff=10s",
		Args:    cobra.MinimumNArgs(3),
	}
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		values, err := parseSettings(args[2:])
		if err != nil {
			return err
		}
		return a.withQueue(ctx, args, func(ctx context.Context, q *client.Queue) error {
			all, err := q.Set(ctx, values)
			if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(map[string]any{"settings": settingsJSON(all)})
			}
			_, err = fmt.Fprintln(a.stdout, formatSettings(all))
			return err
		})
	})
	return cmd
}
