package cli

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/status"
)

func (a *app) queueDeadCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dead",
		Short: "List, count, redrive and discard the dead letters of a queue",
		Long: "List, redrive and discard dead letters: records that were rejected or that reached the\n" +
			"queue's maximum number of delivery attempts.",
		Example: "  quire queue dead list mails sender\n  quire queue dead redrive mails sender --all",
	}
	cmd.RunE = needsSubcommand
	for _, sub := range []*cobra.Command{
		a.deadListCommand(),
		a.deadReasonsCommand(),
		a.redriveCommand(),
		a.deadLetterActionCommand(deadAction{
			name: "discard", short: "Delete dead letters", destructive: true,
			byID: (*client.Queue).Discard, byReason: (*client.Queue).DiscardByReason, all: (*client.Queue).DiscardAll,
		}),
	} {
		cmd.AddCommand(a.withTopicCompletion(sub, cobra.ShellCompDirectiveNoFileComp))
	}
	return cmd
}

// noReason stands for an empty reason on a terminal.
const noReason = "(no reason given)"

func (a *app) printLetter(out *bufio.Writer, l *client.DeadLetter) error {
	var line []byte
	if a.json {
		line = jsonl.AppendLetter(nil, &jsonl.Letter{
			ID: l.ID, Attempts: l.Attempts, Died: l.Died, Record: &l.Record, Reason: l.Reason, RecordID: l.RecordID, Counter: l.Counter != nil,
			Errors: jsonErrors(l.Errors),
		})
	} else {
		line = a.appendPair(nil, []byte(a.either(cmp.Or(l.RecordID, l.ID), l.ID)), jobText(&l.Record, l.Counter))
	}
	if a.terminal && !a.json {
		line = fmt.Appendf(line, "\n    failed at %s after %s: %s", a.moment(l.Died), plural(l.Attempts, "attempt"), printable(cmp.Or(l.Reason, noReason)))
	}
	if len(l.Errors) > 1 { // a single one would repeat that line
		line = a.appendErrorLines(line, l.Errors)
	}
	_, err := out.Write(append(line, '\n'))
	return err
}

func (a *app) deadReasonsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "reasons TOPIC QUEUE",
		Short:   "Count dead letters by reason",
		Example: "  quire queue dead reasons mails sender",
		Args:    cobra.ExactArgs(2),
	}
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withPagedClient(ctx, func(c *client.Client) error {
			reasons, other, err := c.Queue(args[0], args[1]).DeadReasons(ctx)
			if err != nil {
				return err
			}
			counts := make([]client.RetryReason, len(reasons))
			for i, r := range reasons {
				counts[i] = client.RetryReason{Reason: r.Reason, Count: r.Count, LastFailed: r.LastDied}
			}
			return a.printReasons(counts, other, "last_died")
		})
	})
	return cmd
}

// deadAction is a redrive or a discard, with the client's method for each way of selecting dead letters.
type deadAction struct {
	name, short string
	destructive bool
	byID        func(*client.Queue, context.Context, ...string) error
	byReason    func(*client.Queue, context.Context, string) (uint64, error)
	all         func(*client.Queue, context.Context) (uint64, error)
}

// deadSelection selects dead letters by their IDs or by a reason. With neither, it selects all.
type deadSelection struct {
	ids    []string
	reason *string
}

func (a *app) deadLetterActionCommand(action deadAction) *cobra.Command {
	example := "  quire queue dead " + action.name + " mails sender "
	cmd := &cobra.Command{
		Use:     action.name + " TOPIC QUEUE [ID...]",
		Short:   action.short,
		Example: example + "ID\n" + example + "--reason 'no such address'\n" + example + "--all",
		Args:    cobra.MinimumNArgs(2),
	}
	all := cmd.Flags().Bool("all", false, "apply to all current dead letters")
	reason := cmd.Flags().String("reason", "", "apply to the current dead letters with exactly this reason, which may be empty")
	yes := new(true)
	if action.destructive {
		yes = yesFlag(cmd)
	}
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		chosen := deadSelection{ids: args[2:]}
		if cmd.Flags().Changed("reason") {
			chosen.reason = reason
		}
		if byID, byReason := len(chosen.ids) > 0, chosen.reason != nil; byID && byReason || *all == (byID || byReason) {
			return usage("specify either dead letter IDs or --all or --reason")
		}
		return a.withPagedClient(ctx, func(c *client.Client) error {
			q := c.Queue(args[0], args[1])
			var err error
			if *reason, err = resolveDeadReason(ctx, q, *reason); err != nil {
				return err
			}
			if a.willAsk(*yes) {
				loss, err := chosen.describe(ctx, q)
				if err == nil {
					err = a.confirm(ctx, *yes, "This deletes %s from %s.", loss, queueKind.describe(args))
				}
				if err != nil {
					return err
				}
			}
			n, err := action.apply(ctx, q, chosen)
			if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(map[string]any{"letters": n})
			}
			_, err = fmt.Fprintln(a.stdout, a.either(printable(action.summary(n, args)), number(n)))
			return err
		})
	})
	return cmd
}

// summary returns a sentence about the n dead letters that the action has handled.
func (action *deadAction) summary(n uint64, args []string) string {
	done := "redrove"
	if action.destructive {
		done = "discarded"
	}
	return fmt.Sprintf("%s %s of %s", done, plural(n, "dead letter"), queueKind.describe(args))
}

// describe returns text for the user that states how many dead letters are selected.
func (s deadSelection) describe(ctx context.Context, q *client.Queue) (string, error) {
	switch {
	case len(s.ids) > 0:
		return plural(len(s.ids), "dead letter"), nil
	case s.reason == nil:
		info, err := q.Describe(ctx)
		return plural(info.Dead, "dead letter"), err
	}
	reasons, other, err := q.DeadReasons(ctx)
	count := "at most " + plural(other, "dead letter")
	if i := slices.IndexFunc(reasons, func(r client.DeadReason) bool { return r.Reason == *s.reason }); i >= 0 {
		count = plural(reasons[i].Count, "dead letter")
	}
	return fmt.Sprintf("%s with the reason %q", count, *s.reason), err
}

// apply redrives or discards the selected dead letters, and returns their number.
func (action *deadAction) apply(ctx context.Context, q *client.Queue, s deadSelection) (uint64, error) {
	if s.reason != nil {
		return action.byReason(q, ctx, *s.reason)
	}
	if len(s.ids) == 0 {
		if n, err := action.all(q, ctx); status.CodeOf(err) != status.NotSupported {
			return n, err
		}
		for letter, err := range q.DeadLetters(ctx) { // an older broker needs the IDs
			if err != nil {
				return 0, err
			}
			s.ids = append(s.ids, letter.ID)
		}
	}
	for some := range slices.Chunk(s.ids, client.MaxClaim) {
		if err := action.byID(q, ctx, some...); err != nil {
			return 0, err
		}
	}
	return uint64(len(s.ids)), nil
}
