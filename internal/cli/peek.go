package cli

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"iter"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/wire"
)

// peekColumns is the format of the columns before the value on a terminal.
const peekColumns = "%-18s  %-20s  %-24s  %-8v  "

const statesHelp = "ready, leased, delayed, retrying or blocked"

func (a *app) queuePeekCommand() *cobra.Command {
	cmd := queueKind.command("peek", "List leased or delayed records without claiming them",
		"Each line has the end of the lease or delay, the consumer, the number of attempts and the\n"+
			"value, separated by tabs. On a terminal, the job's ID comes first. Unlike in\n"+
			"`quire queue job list`, the state delayed includes retrying jobs and omits unread ones.")
	cmd.Example += "\n" + cmd.Example + " --state delayed --json"
	state := cmd.Flags().String("state", "leased", "which records to list: leased or delayed")
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		list := (*client.Queue).Leased
		if *state == "delayed" {
			list = (*client.Queue).Delayed
		} else if *state != "leased" {
			return usage("--state must be leased or delayed, got %q: `quire queue job list` also lists ready, retrying and blocked jobs", *state)
		}
		return a.listJobs(ctx, args, *state, a.terminal, list)
	})
	return cmd
}

func (a *app) jobListCommand() *cobra.Command {
	cmd := queueKind.command("list", "List the jobs in one state without claiming them",
		"The states are those that `quire queue describe` counts. Each line has the job's ID, the end\n"+
			"of its lease or delay, the consumer, the number of attempts and the value, separated by tabs.\n"+
			"On a terminal, a second line has the last error. --json has all that the job keeps.")
	cmd.Example = "  quire queue job list mails sender --state retrying\n  quire queue job list mails sender --state blocked --json"
	state := cmd.Flags().String("state", "ready", "which jobs to list: "+statesHelp)
	reason := cmd.Flags().String("reason", "", "list only the jobs whose last error has exactly this reason")
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		if _, err := wire.JobListState(*state); err != nil {
			return usage("--state must be %s, got %q", statesHelp, *state)
		}
		return a.listJobs(ctx, args, *state, true, func(q *client.Queue, ctx context.Context) iter.Seq2[client.PeekedJob, error] {
			if cmd.Flags().Changed("reason") {
				return jobsWithReason(ctx, q, client.ListState(*state), *reason)
			}
			return q.Jobs(ctx, client.ListState(*state))
		})
	})
	return a.withTopicCompletion(cmd, cobra.ShellCompDirectiveNoFileComp)
}

// listJobs prints the jobs of a listing for the given state.
func (a *app) listJobs(
	ctx context.Context, args []string, state string, withIDs bool, list func(*client.Queue, context.Context) iter.Seq2[client.PeekedJob, error],
) error {
	return a.withPagedClient(ctx, func(c *client.Client) error {
		out := bufio.NewWriter(a.stdout)
		empty, unsure := true, 0
		for job, err := range list(c.Queue(args[0], args[1]), ctx) {
			if err == nil && empty && a.terminal && !a.json {
				_, err = fmt.Fprintf(out, peekColumns+"VALUE\n", "ID", "UNTIL", "CONSUMER", "ATTEMPTS")
			}
			if empty = false; err == nil {
				_, err = out.Write(append(a.appendErrorLines(a.peekedLine(&job, withIDs), job.Errors[max(len(job.Errors)-1, 0):]), '\n'))
			}
			if err != nil {
				return err
			}
			if job.MayBeBlocked {
				unsure++
			}
		}
		err := out.Flush()
		if empty {
			a.note("%s has no %s records", queueKind.describe(args), state)
		} else if unsure > 0 {
			a.note("%s may be blocked: the backlog is too long to check all earlier jobs", plural(unsure, "job"))
		}
		return err
	})
}

func (a *app) peekedLine(job *client.PeekedJob, withID bool) []byte {
	if a.json {
		return jsonl.AppendPeeked(nil, &jsonl.Peeked{
			ID: job.ID, Attempt: job.Attempts, Until: job.Until, Consumer: job.Consumer, Record: &job.Record, Counter: job.Counter != nil,
			Unreadable: job.Unreadable, Unread: job.Unread, MayBeBlocked: job.MayBeBlocked, Errors: jsonErrors(job.Errors),
		})
	}
	until := "-"
	if !job.Until.IsZero() {
		until = a.moment(job.Until)
	}
	line := fmt.Appendf(nil, a.either(peekColumns, "%s\t%s\t%s\t%d\t"), cmp.Or(job.ID, "-"), until, printable(cmp.Or(job.Consumer, "-")), job.Attempts)
	if !withID {
		_, line, _ = bytes.Cut(line, []byte{'\t'})
	}
	if job.Unreadable != "" {
		return fmt.Appendf(line, "(unreadable: %s)", printable(job.Unreadable))
	}
	return a.appendData(line, jobText(&job.Record, job.Counter))
}
