package cli

import (
	"bufio"
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/jsonl"
)

// peekColumns is the format of the columns before the value on a terminal.
const peekColumns = "%-20s  %-24s  %-8v  "

func (a *app) queuePeekCommand() *cobra.Command {
	cmd := queueKind.command("peek", "List leased or delayed records without claiming them",
		"Each line has the end of the lease or delay, the consumer, the number of attempts and the\n"+
			"value, separated by tabs.")
	cmd.Example += "\n" + cmd.Example + " --state delayed --json"
	state := cmd.Flags().String("state", "leased", "which records to list: leased or delayed")
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		list := (*client.Queue).Leased
		if *state == "delayed" {
			list = (*client.Queue).Delayed
		} else if *state != "leased" {
			return usage("--state must be leased or delayed, got %q", *state)
		}
		return a.withPagedClient(ctx, func(c *client.Client) error {
			out := bufio.NewWriter(a.stdout)
			empty := true
			for job, err := range list(c.Queue(args[0], args[1]), ctx) {
				if err == nil && empty && a.terminal && !a.json {
					_, err = fmt.Fprintf(out, peekColumns+"VALUE\n", "UNTIL", "CONSUMER", "ATTEMPTS")
				}
				if empty = false; err == nil {
					_, err = out.Write(append(a.peekedLine(&job), '\n'))
				}
				if err != nil {
					return err
				}
			}
			if empty {
				a.note("%s has no %s records", queueKind.describe(args), *state)
			}
			return out.Flush()
		})
	})
	return cmd
}

func (a *app) peekedLine(job *client.PeekedJob) []byte {
	if a.json {
		return jsonl.AppendPeeked(nil, &jsonl.Peeked{
			ID: job.ID, Attempt: job.Attempts, Until: job.Until, Consumer: job.Consumer, Record: &job.Record, Counter: job.Counter != nil,
			Unreadable: job.Unreadable,
		})
	}
	line := fmt.Appendf(nil, a.either(peekColumns, "%s\t%s\t%d\t"), a.moment(job.Until), printable(cmp.Or(job.Consumer, "-")), job.Attempts)
	if job.Unreadable != "" {
		return fmt.Appendf(line, "(unreadable: %s)", printable(job.Unreadable))
	}
	return a.appendData(line, jobText(&job.Record, job.Counter))
}
