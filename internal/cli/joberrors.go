package cli

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/jsonl"
)

func (a *app) jobReasonsCommand() *cobra.Command {
	cmd := queueKind.command("reasons", "Count retrying jobs by the reason of their last error",
		"`quire queue job list --state retrying --reason TEXT` lists the jobs of one reason.")
	cmd.Example = "  quire queue job reasons mails sender"
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withPagedClient(ctx, func(c *client.Client) error {
			reasons, other, err := c.Queue(args[0], args[1]).RetryReasons(ctx)
			if err != nil {
				return err
			}
			return a.printReasons(reasons, other, "last_failed")
		})
	})
	return a.withTopicCompletion(cmd, cobra.ShellCompDirectiveNoFileComp)
}

// printReasons prints the counts of dead letters or retries. timeField names the time of the latest failure in JSON.
func (a *app) printReasons(reasons []client.RetryReason, other uint64, timeField string) error {
	objects, rows := []map[string]any{}, [][]string{}
	for _, r := range reasons {
		object, latest := map[string]any{"reason": r.Reason, "count": r.Count}, ""
		if !r.LastFailed.IsZero() {
			object[timeField], latest = jsonTime(r.LastFailed), a.moment(r.LastFailed)
		}
		objects, rows = append(objects, object), append(rows, []string{number(r.Count), latest, cmp.Or(r.Reason, a.either(noReason, ""))})
	}
	if a.json {
		return a.printJSON(map[string]any{"reasons": objects, "other": other})
	}
	if other > 0 {
		rows = append(rows, []string{number(other), "", "(further reasons)"})
	}
	return a.table("COUNT LATEST REASON", rows)
}

// jobErrorText describes a failed attempt. The result is not escaped.
func (a *app) jobErrorText(e client.JobError) string {
	text := fmt.Sprintf("attempt %d at %s", e.Attempt, a.moment(e.Time))
	if e.Consumer != "" {
		text += " on " + e.Consumer
	}
	return text + ": " + cmp.Or(e.Reason, noReason)
}

// appendErrorLines appends an indented line for each error, if a person reads the output.
func (a *app) appendErrorLines(b []byte, errors []client.JobError) []byte {
	for i := 0; i < len(errors) && a.terminal && !a.json; i++ {
		b = append(append(b, "\n    "...), printable(a.jobErrorText(errors[i]))...)
	}
	return b
}

func jsonErrors(errors []client.JobError) (list []jsonl.JobError) {
	for _, e := range errors {
		list = append(list, jsonl.JobError(e))
	}
	return list
}
