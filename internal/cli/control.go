package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/status"
)

// controlled is the set of methods that client.Group and client.Queue have in common.
type controlled interface {
	Pause(context.Context) error
	Resume(context.Context) error
	PreviewReset(context.Context, client.From) (client.ResetEffect, error)
	History(context.Context) (client.Backlog, error)
	Delete(context.Context) error
}

// readerKind is "group" or "queue".
type readerKind string

const (
	groupKind readerKind = "group"
	queueKind readerKind = "queue"
)

// handle returns the group or queue named by the first two arguments.
func (k readerKind) handle(c *client.Client, args []string) controlled {
	if k == groupKind {
		return c.Group(args[0], args[1])
	}
	return c.Queue(args[0], args[1])
}

// command returns a subcommand whose arguments are a topic and the name of a group or queue.
func (k readerKind) command(verb, short, long string) *cobra.Command {
	arg, example := "GROUP", "orders billing"
	if k == queueKind {
		arg, example = "QUEUE", "mails sender"
	}
	return &cobra.Command{
		Use: verb + " TOPIC " + arg, Short: short, Long: short + ".\n\n" + long,
		Example: fmt.Sprintf("  quire %s %s %s", k, verb, example), Args: cobra.ExactArgs(2),
	}
}

// describe names the group or queue in a sentence.
func (k readerKind) describe(args []string) string {
	return fmt.Sprintf("%s %s of topic %s", k, args[1], args[0])
}

// pauseCommand returns the pause subcommand, or the resume subcommand if pause is false.
func (a *app) pauseCommand(k readerKind, pause bool, long string) *cobra.Command {
	cmd, change, done := k.command("resume", "Resume a paused "+string(k), long), controlled.Resume, "resumed"
	if pause {
		cmd, change, done = k.command("pause", "Stop a "+string(k)+" from delivering records", long), controlled.Pause, "paused"
	}
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			if err := change(k.handle(c, args), ctx); err != nil {
				return err
			}
			if a.json {
				return a.printJSON(map[string]any{"paused": pause})
			}
			_, err := fmt.Fprintln(a.stdout, done, printable(a.either(k.describe(args), args[1])))
			return err
		})
	})
	return cmd
}

// resetCommand adds the flags and the run function to a command that resets a group or queue, or purges a
// queue. The parameter "to" points to the value of --to, and is nil for a purge. The command supports
// --dry-run, asks for confirmation, and calls the "reset" callback to make the change.
func (a *app) resetCommand(
	k readerKind, cmd *cobra.Command, to *string, reset func(context.Context, *client.Client, []string, client.From) error,
) *cobra.Command {
	yes := yesFlag(cmd)
	dryRun := cmd.Flags().Bool("dry-run", false, "change nothing, and print how many records would be skipped and repeated")
	cmd.RunE = a.run(func(ctx context.Context, args []string) (err error) {
		var place client.From
		if to != nil {
			if place, err = a.parsePosition(*to); err != nil {
				return err
			}
		}
		var effect client.ResetEffect
		preview := func(ctx context.Context, c *client.Client) (err error) {
			if to == nil {
				effect, err = c.Queue(args[0], args[1]).PreviewPurge(ctx)
			} else {
				effect, err = k.handle(c, args).PreviewReset(ctx, place)
			}
			return err
		}
		asks := a.willAsk(*yes)
		if *dryRun || asks {
			switch err = a.withClient(ctx, preview); {
			case *dryRun && err == nil:
				if effect.Created {
					fmt.Fprintln(a.stderr, "would create", printable(k.describe(args)))
				}
				return a.printEffect(effect)
			case *dryRun:
			case err == nil:
				err = a.confirm(ctx, *yes, "%s", describeEffect(k.describe(args), effect))
			case status.CodeOf(err) == status.NotSupported: // an older broker can reset a group, but has no preview
				err = a.confirm(ctx, *yes, "This makes %s skip or repeat records.", k.describe(args))
			}
			if err != nil {
				return err
			}
		}
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			if !asks && to != nil {
				_ = preview(ctx, c) // only for the notice below; the reset reports its own errors
			}
			err := reset(ctx, c, args, place)
			if err == nil && effect.Created {
				fmt.Fprintln(a.stderr, "created", printable(k.describe(args)))
			}
			return err
		})
	})
	return cmd
}

// describeEffect returns a sentence that describes what a reset or purge would change, for the confirmation
// prompt.
func describeEffect(reader string, e client.ResetEffect) string {
	about := ""
	if e.Estimated {
		about = "about "
	}
	if e.Created {
		return fmt.Sprintf("There is no %s. This creates it, and it skips %s%s.", reader, about, plural(e.Skipped, "record"))
	}
	text := fmt.Sprintf("This makes %s skip %s%s", reader, about, plural(e.Skipped, "outstanding record"))
	if e.Repeated > 0 {
		text += fmt.Sprintf(" and repeat %s%s", about, plural(e.Repeated, "finished record"))
	}
	if e.Leased > 0 {
		text += ", and ends " + plural(e.Leased, "lease")
	}
	return text + "."
}

func (a *app) printEffect(e client.ResetEffect) error {
	if a.json {
		return a.printJSON(view.ResetEffect(e))
	}
	suffix := ""
	if e.Estimated {
		suffix = " estimated=true"
	}
	_, err := fmt.Fprintf(a.stdout, "skipped=%d repeated=%d leased=%d%s\n", e.Skipped, e.Repeated, e.Leased, suffix)
	return err
}

// toFlag adds the required flag --to to a reset command.
func toFlag(cmd *cobra.Command) *string {
	to := cmd.Flags().String("to", "", positionHelp)
	_ = cmd.MarkFlagRequired("to")
	cmd.Use += " --to PLACE"
	cmd.Example += " --to 2h --dry-run\n" + cmd.Example + " --to 2016-01-01T00:00:00Z"
	return to
}

func (a *app) queuePurgeCommand() *cobra.Command {
	cmd := queueKind.command("purge", "Remove all records from a queue",
		"This includes leased, delayed and retrying records, and makes their receipts stale. Dead\n"+
			"letters stay. The topic keeps its records, so its other readers are not affected.")
	return a.resetCommand(queueKind, cmd, nil, func(ctx context.Context, c *client.Client, args []string, _ client.From) error {
		effect, err := c.Queue(args[0], args[1]).Purge(ctx)
		if err != nil {
			return err
		}
		return a.printEffect(effect)
	})
}

func (a *app) queueResetCommand() *cobra.Command {
	cmd := queueKind.command("reset", "Move a queue's position forward or back",
		"The queue drops its records as in a purge, and then delivers all records from the given\n"+
			"position, even those that were acknowledged. A missing queue is created there.")
	return a.resetCommand(queueKind, cmd, toFlag(cmd), func(ctx context.Context, c *client.Client, args []string, to client.From) error {
		effect, err := c.Queue(args[0], args[1]).Reset(ctx, to)
		if err != nil {
			return err
		}
		return a.printEffect(effect)
	})
}

func (a *app) groupResetCommand() *cobra.Command {
	cmd := groupKind.command("reset", "Move a consumer group's position forward or back",
		"The members continue from the given position. A missing group is created there.")
	to := toFlag(cmd)
	a.resetCommand(groupKind, cmd, to, func(ctx context.Context, c *client.Client, args []string, to client.From) error {
		cursor, err := c.Group(args[0], args[1]).Reset(ctx, to)
		if err != nil {
			return err
		}
		return a.printCursor(cursor)
	})
	return a.withKafkaReset(cmd, to)
}

// deleteReaderCommand returns the delete subcommand for groups or queues.
func (a *app) deleteReaderCommand(k readerKind, short string) *cobra.Command {
	cmd := k.command("delete", short, "Using the name again creates a new one with no saved progress.")
	yes := yesFlag(cmd)
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		if a.willAsk(*yes) {
			var loss string
			if err := a.withClient(ctx, func(ctx context.Context, c *client.Client) (err error) {
				loss, err = k.lossOnDelete(ctx, c, args)
				return err
			}); err != nil {
				return err
			}
			if err := a.confirm(ctx, *yes, "This deletes %s with %s.", k.describe(args), loss); err != nil {
				return err
			}
		}
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			if err := k.handle(c, args).Delete(ctx); err != nil {
				return err
			}
			if a.note("deleted %s", k.describe(args)); !a.json {
				return nil
			}
			return a.printJSON(map[string]any{"deleted": args[1]})
		})
	})
	return cmd
}

// lossOnDelete describes what is deleted with a group or queue. It fails only if there is none, so that a group or queue
// that is damaged, or that the user may manage but not describe, can still be deleted.
func (k readerKind) lossOnDelete(ctx context.Context, c *client.Client, args []string) (loss string, err error) {
	if k == groupKind {
		var info client.GroupDescription
		if info, err = c.Group(args[0], args[1]).Describe(ctx); err == nil {
			return fmt.Sprintf("its position, which is %s before the end", plural(info.Lag.Records, "record")), nil
		}
		loss = "its position"
	} else {
		var info client.QueueDescription
		if info, err = c.Queue(args[0], args[1]).Describe(ctx); err == nil {
			return fmt.Sprintf("its position, %s and %s", plural(info.Depth, "outstanding record"), plural(info.Dead, "dead letter")), nil
		}
		loss = "its position, outstanding records and dead letters"
	}
	if code := status.CodeOf(err); code == status.ReaderNotFound || code == status.TopicNotFound {
		return "", err
	}
	return loss, nil
}
