package cli

import (
	"bufio"
	"context"
	"iter"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// deadListFlags holds the flags of `queue dead list`.
type deadListFlags struct {
	order, search, since, until string
	most                        uint
}

func (a *app) deadListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list TOPIC QUEUE",
		Short: "List and search dead letters",
		Long: "List dead letters, each as an ID, a tab and its value. On a terminal, the ID is the job's, and\n" +
			"a second line shows the attempts and the reason. In a script, get those with --json.\n\n" +
			"The oldest failure comes first. A script that does not sort or search gets the order of the topic.",
		Example: "  quire queue dead list mails sender --order newest --max 20\n  quire queue dead list mails sender --search timeout --since 2h --json",
		Args:    cobra.ExactArgs(2),
	}
	var f deadListFlags
	cmd.Flags().StringVar(&f.order, "order", "", "newest or oldest first, by the time of failure")
	cmd.Flags().StringVar(&f.search, "search", "", "list only those whose reason, key or value contains this text, in any case")
	cmd.Flags().StringVar(&f.since, "since", "", "list only those that failed at or after this time, or within this age, such as 90m")
	cmd.Flags().StringVar(&f.until, "until", "", "list only those that failed before this time or age")
	cmd.Flags().UintVar(&f.most, "max", 0, "stop after this many; 0 means no limit")
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		query, err := f.query()
		if err != nil {
			return err
		}
		return a.withPagedClient(ctx, func(c *client.Client) error {
			q, filters := c.Queue(args[0], args[1]), f.search+f.since+f.until != ""
			explicit, n := filters || f.order != "", uint(0)
			if explicit || a.terminal && !a.json {
				n, err = a.printLetters(q.SearchDeadLetters(ctx, query), f.most)
			}
			if !explicit && (!a.terminal || a.json || n == 0 && status.CodeOf(err) == status.NotSupported) { // an older broker cannot sort
				n, err = a.printLetters(q.DeadLetters(ctx), f.most)
			}
			switch {
			case n > 0 || err != nil:
			case filters:
				a.note("no dead letter of %s matches", queueKind.describe(args))
			default:
				a.note("%s has no dead letters", queueKind.describe(args))
			}
			return err
		})
	})
	return cmd
}

func (f *deadListFlags) query() (query client.DeadLetterQuery, err error) {
	if f.order != "" && f.order != "newest" && f.order != "oldest" {
		return query, usage("--order must be newest or oldest, got %q", f.order)
	}
	query = client.DeadLetterQuery{NewestFirst: f.order == "newest", Text: f.search}
	if query.Since, err = parseTimeOrAge("--since", f.since); err == nil {
		query.Until, err = parseTimeOrAge("--until", f.until)
	}
	return query, err
}

// parseTimeOrAge parses the value of a flag. It returns the zero time for an empty one.
func parseTimeOrAge(flag, text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if ago, err := catalog.ParseDuration(text); err == nil && text != "0" {
		return time.Now().Add(-ago), nil
	}
	t, _, err := readTime(text, "")
	if err != nil {
		return t, usage("%s must be a time such as 2026-12-24T07:00Z, a date (UTC) or an age (90m, 7d), got %q", flag, text)
	}
	return t, nil
}

// printLetters prints up to most letters, or all if most is 0, and returns their number.
func (a *app) printLetters(letters iter.Seq2[client.DeadLetter, error], most uint) (n uint, _ error) {
	out := bufio.NewWriter(a.stdout)
	for letter, err := range letters {
		if err == nil {
			err = a.printLetter(out, &letter)
		}
		if err != nil {
			_ = out.Flush() // the listing's error matters more
			return n, err
		}
		if n++; n == most {
			break
		}
	}
	return n, out.Flush()
}
