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
			for job, err := range list(c.Queue(args[0], args[1]), ctx) {
				if err == nil {
					_, err = out.Write(append(a.peekedLine(&job), '\n'))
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

func (a *app) peekedLine(job *client.PeekedJob) []byte {
	if a.json {
		return jsonl.AppendPeeked(nil, &jsonl.Peeked{
			ID: job.ID, Attempt: job.Attempts, Until: job.Until, Consumer: job.Consumer, Record: &job.Record, Counter: job.Counter != nil,
		})
	}
	line := fmt.Appendf(nil, "%s\t%s\t%d\t", jsonTime(job.Until), printable(cmp.Or(job.Consumer, "-")), job.Attempts)
	return a.appendData(line, jobText(&job.Record, job.Counter))
}
