package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/jsonl"
)

func (a *app) counterCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "counter",
		Short:   "Update, read and watch counters",
		Example: "  quire topic create visits --type counter\n  quire counter add visits /home 1\n  quire counter scan visits",
		GroupID: groupData,
	}
	for _, sub := range []*cobra.Command{
		a.counterAddCommand(), a.counterGetCommand(), a.counterTouchCommand(), a.counterDeleteCommand(), a.counterScanCommand(), a.counterWatchCommand(),
	} {
		cmd.AddCommand(a.withTopicCompletion(sub, cobra.ShellCompDirectiveNoFileComp))
	}
	return cmd
}

func (a *app) counterAddCommand() *cobra.Command {
	var producer string
	var sequence uint64
	var time ttlFlags
	cmd := &cobra.Command{
		Use:   "add TOPIC KEY DELTA",
		Short: "Add to a counter and print the sum",
		Long: "Add to a counter and print the sum. With --ttl the counter expires that long after this\n" +
			"add and then restarts at 0. With --keep-ttl as well, the TTL counts from the first add.\n" +
			"Without --ttl the expiry does not change.\n\n" +
			"To make the command idempotent, give each add a unique --message-id, such as an order\n" +
			"number. A duplicate add prints the same sum as the original.\n\n" +
			"--producer and --sequence are for a single writer that adds in order: its sequence\n" +
			"numbers increase from 1, and each is used for one key. An add with a lower sequence\n" +
			"number than an earlier one is dropped as a duplicate, without an error, and prints the\n" +
			"current sum.",
		Example: "  quire counter add visits /home 1\n  quire counter add logins ada 1 --ttl 1m --keep-ttl\n" +
			"  quire counter add stock bolts -5 --message-id delivery-17",
		Args: cobra.ExactArgs(3),
	}
	time.flags(cmd, "time to live of the counter; 0 leaves the expiry unchanged", "keep the expiry of an existing counter")
	cmd.Flags().StringVar(&producer, "producer", "", "producer name for deduplication with --sequence")
	cmd.Flags().Uint64Var(&sequence, "sequence", 0, "sequence number of this add within --producer")
	cmd.MarkFlagsRequiredTogether("producer", "sequence")
	messageID := messageIDFlag(cmd)
	cmd.MarkFlagsMutuallyExclusive("message-id", "producer")
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		delta, err := strconv.ParseInt(args[2], 10, 64)
		if err != nil {
			return usage("DELTA must be a 64-bit integer, got %q", args[2])
		}
		opts := append(time.options(), messageID()...)
		if cmd.Flags().Changed("producer") {
			opts = append(opts, client.Sequence(producer, sequence))
		}
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			sum, err := c.Counter(args[0]).Add(ctx, []byte(args[1]), delta, opts...)
			if err != nil {
				return err
			}
			return a.printSum(&client.Sum{Sum: sum})
		})
	})
	return cmd
}

// moveNegativeDelta moves the arguments of `counter add` after "--", in their order, so that a negative key or
// delta is not parsed as a flag.
func moveNegativeDelta(root *cobra.Command, args []string) []string {
	cmd, _, err := root.Find(args)
	if err != nil || cmd.CommandPath() != "quire counter add" || slices.Contains(args, "--") {
		return args
	}
	var flags, words []string
	for i := 0; i < len(args); i++ {
		arg := args[i]
		if len(arg) < 2 || arg[0] != '-' || '0' <= arg[1] && arg[1] <= '9' {
			words = append(words, arg)
			continue
		}
		flags = append(flags, arg)
		if f := cmd.Flag(strings.TrimPrefix(arg, "--")); f != nil && f.NoOptDefVal == "" {
			if i++; i == len(args) {
				return args // the parser reports the missing value
			}
			flags = append(flags, args[i])
		}
	}
	const commandWords = 2
	return slices.Concat(words[:commandWords], flags, []string{"--"}, words[commandWords:])
}

func (a *app) counterGetCommand() *cobra.Command {
	var by consistencyFlag
	cmd := &cobra.Command{
		Use:     "get TOPIC KEY",
		Short:   "Print the sum of a counter",
		Example: "  quire counter get visits /home",
		Args:    cobra.ExactArgs(2),
		RunE: a.run(func(ctx context.Context, args []string) error {
			return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
				sum, err := c.Counter(args[0]).Get(ctx, []byte(args[1]), by.options()...)
				if err != nil {
					return err
				}
				return a.printSum(&client.Sum{Sum: sum})
			})
		}),
	}
	by.flag(cmd)
	return cmd
}

func (a *app) counterTouchCommand() *cobra.Command {
	var ttl time.Duration
	cmd := &cobra.Command{
		Use:   "touch TOPIC KEY",
		Short: "Change the TTL of a counter",
		Long: "Set a counter to expire after --ttl, or remove its expiry with --ttl 0. The exit status\n" +
			"is 3 if the counter does not exist.",
		Example: "  quire counter touch logins ada --ttl 10m",
		Args:    cobra.ExactArgs(2),
	}
	durationVar(cmd.Flags(), &ttl, "ttl", 0, "time to live from now; 0 means no expiry")
	_ = cmd.MarkFlagRequired("ttl")
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			return c.Counter(args[0]).Touch(ctx, []byte(args[1]), ttl)
		})
	})
	return cmd
}

func (a *app) counterDeleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete TOPIC KEY",
		Short:   "Delete a counter",
		Long:    "Delete a counter. A later add to the same key starts from 0.",
		Example: "  quire counter delete visits /home",
		Args:    cobra.ExactArgs(2),
	}
	messageID := messageIDFlag(cmd)
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			if err := c.Counter(args[0]).DeleteWith(ctx, []byte(args[1]), messageID()...); err != nil {
				return err
			}
			if a.json {
				return a.printJSON(map[string]any{"deleted": args[1]})
			}
			return nil
		})
	})
	return cmd
}

func (a *app) counterScanCommand() *cobra.Command {
	var f scanFlags
	cmd := &cobra.Command{
		Use:     "scan TOPIC",
		Short:   "List counters with their sums",
		Long:    "List counters in key order, each as its key, a tab and its sum." + scanCursor,
		Example: "  quire counter scan visits\n  quire counter scan visits --prefix /shop/ --json",
		Args:    cobra.ExactArgs(1),
	}
	f.add(cmd)
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			return scan(ctx, a, &f, c.Counter(args[0]).ScanPage, func(out *bufio.Writer, sum *client.Sum) error {
				_, err := out.Write(a.sumLine(sum))
				return err
			})
		})
	})
	return cmd
}

func (a *app) counterWatchCommand() *cobra.Command {
	var f watchFlags
	cmd := &cobra.Command{
		Use:   "watch TOPIC",
		Short: "Print the sums of counters as they change",
		Long: "Print the sums of counters as they change, each as its key, a tab and its sum. A key\n" +
			"without a sum means that the counter was deleted.",
		Example: "  quire counter watch visits --key /home\n  quire counter watch visits --retained",
		Args:    cobra.ExactArgs(1),
	}
	f.add(cmd, "print the current sums first")
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.runUntilInterrupt(ctx, func(ctx context.Context, c *client.Client) error {
			for sum, err := range c.Counter(args[0]).Watch(ctx, f.config()) {
				gap := (*client.GapError)(nil)
				switch {
				case errors.As(err, &gap): // keep watching: the latest sums arrive after the gap
					err = a.printGap(gap.Gap)
				case err == nil:
					err = a.printSum(&sum)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	})
	return cmd
}

func (a *app) printSum(sum *client.Sum) error {
	_, err := a.stdout.Write(a.sumLine(sum))
	return err
}

// sumLine formats a sum as a line of output, preceded by its key and a tab if the key is set.
func (a *app) sumLine(sum *client.Sum) (line []byte) {
	switch {
	case a.json:
		line = jsonl.AppendSum(nil, &jsonl.Sum{Key: sum.Key, Sum: sum.Sum, Deleted: sum.Deleted, Expires: sum.Expires})
	case sum.Deleted:
		line = a.appendData(nil, sum.Key)
	case sum.Key != nil:
		line = fmt.Appendf(a.appendData(nil, sum.Key), "\t%d", sum.Sum)
	default:
		line = strconv.AppendInt(nil, sum.Sum, 10)
	}
	return append(line, '\n')
}
