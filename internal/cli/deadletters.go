package cli

import (
	"bufio"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/jsonl"
)

func (a *app) queueDeadCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dead",
		Short: "List, redrive and discard the dead letters of a queue",
		Long: "List, redrive and discard dead letters: records that were rejected or that reached the\n" +
			"queue's maximum number of delivery attempts.",
		Example: "  quire queue dead list mails sender\n  quire queue dead redrive mails sender --all",
	}
	cmd.RunE = needsSubcommand
	for _, sub := range []*cobra.Command{
		a.deadListCommand(),
		a.deadLetterActionCommand("redrive", "Append dead letters to their topic again, once each, visible to all consumers", (*client.Queue).Redrive),
		a.deadLetterActionCommand("discard", "Delete dead letters", (*client.Queue).Discard),
	} {
		cmd.AddCommand(a.withTopicCompletion(sub, cobra.ShellCompDirectiveNoFileComp))
	}
	return cmd
}

func (a *app) deadListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list TOPIC QUEUE",
		Short:   "List dead letters, each as its ID, a tab and its value",
		Example: "  quire queue dead list mails sender --json",
		Args:    cobra.ExactArgs(2),
	}
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withQueue(ctx, args, func(ctx context.Context, q *client.Queue) error {
			out := bufio.NewWriter(a.stdout)
			for letter, err := range q.DeadLetters(ctx) {
				if err == nil {
					err = a.printLetter(out, &letter)
				}
				if err != nil {
					return err
				}
			}
			return out.Flush()
		})
	})
	return cmd
}

func (a *app) printLetter(out *bufio.Writer, l *client.DeadLetter) error {
	var line []byte
	if a.json {
		line = jsonl.AppendLetter(nil, &jsonl.Letter{
			ID: l.ID, Attempts: l.Attempts, Died: l.Died, Record: &l.Record, Reason: l.Reason, RecordID: l.RecordID,
		})
	} else {
		line = a.appendPair(nil, []byte(l.ID), l.Value)
	}
	_, err := out.Write(append(line, '\n'))
	return err
}

func (a *app) deadLetterActionCommand(name, short string, settle func(*client.Queue, context.Context, ...string) error) *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use:     name + " TOPIC QUEUE [ID...]",
		Short:   short,
		Example: "  quire queue dead " + name + " mails sender ID\n  quire queue dead " + name + " mails sender --all",
		Args:    cobra.MinimumNArgs(2),
	}
	cmd.Flags().BoolVar(&all, "all", false, "apply to all current dead letters")
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		if all == (len(args) > 2) {
			return usage("specify either dead letter IDs or --all")
		}
		return a.withQueue(ctx, args, func(ctx context.Context, q *client.Queue) error {
			ids := args[2:]
			if all {
				for letter, err := range q.DeadLetters(ctx) {
					if err != nil {
						return err
					}
					ids = append(ids, letter.ID)
				}
			}
			for some := range slices.Chunk(ids, client.MaxClaim) {
				if err := settle(q, ctx, some...); err != nil {
					return err
				}
			}
			if a.json {
				return a.printJSON(map[string]any{"letters": len(ids)})
			}
			_, err := fmt.Fprintln(a.stdout, len(ids))
			return err
		})
	})
	return cmd
}
