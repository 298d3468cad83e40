package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

func (a *app) queueJobCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "job",
		Short: "List jobs, and show, cancel or run one by its ID",
		Long: "List the jobs of a queue, and show, cancel or run one. The ID is printed by `quire queue job\n" +
			"list`, `quire queue dead list` and `quire produce --ids`.",
		Example: "  quire queue job show mails sender ID\n  quire queue job cancel mails sender ID",
	}
	cmd.AddCommand(
		a.jobListCommand(),
		a.jobReasonsCommand(),
		a.jobCommand("show", "Show the state of a job", "The state is ready, leased, delayed, retrying, blocked, dead or done. In a script, ready\n"+
			"and blocked are called waiting, and retrying is called delayed.", (*client.Queue).JobStatus),
		a.jobCommand("cancel", "Cancel a job", "The queue does not deliver the job again, and its transaction cannot commit. If it is\n"+
			"leased, the lease ends. If it is already done or dead, the exit status is 4.", (*client.Queue).CancelJob),
		a.jobCommand("run", "End the delay of a job", "The job no longer waits for its delay, backoff or snooze, but still for earlier jobs of\n"+
			"its key. If it is already done or dead, the exit status is 4.", (*client.Queue).RunJob),
	)
	return cmd
}

func (a *app) jobCommand(
	name, short, long string, request func(*client.Queue, context.Context, string) (client.JobStatus, error),
) *cobra.Command {
	cmd := &cobra.Command{
		Use: name + " TOPIC QUEUE ID", Short: short, Long: short + ".\n\n" + long,
		Example: "  quire queue job " + name + " mails sender ID", Args: cobra.ExactArgs(3),
	}
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withQueue(ctx, args, func(ctx context.Context, q *client.Queue) error {
			ctx, response := wire.Capture[*quirev1.JobResponse](ctx)
			job, err := request(q, ctx, args[2])
			if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(view.JobOf(response.Last()))
			}
			_, err = fmt.Fprint(a.stdout, a.jobStatusText(&job))
			return err
		})
	})
	return a.withTopicCompletion(cmd, cobra.ShellCompDirectiveNoFileComp)
}

// jobStatusText returns one line for each thing that is known about a job.
func (a *app) jobStatusText(job *client.JobStatus) string {
	var out strings.Builder
	line := func(name, value string) {
		if value != "" {
			fmt.Fprintf(&out, "%-11s %s\n", name, printable(value))
		}
	}
	at := func(name string, t time.Time) {
		if !t.IsZero() {
			line(name, a.moment(t))
		}
	}
	state := a.either(countedState(job), string(job.State))
	for _, note := range []struct {
		applies bool
		text    string
	}{
		{job.Canceled, "canceled"},
		{job.Unread, "not read yet"},
		{job.Blocked, "behind an earlier job of its key"},
		{job.Committing, "committing"},
		{job.Redriven, "redriven"},
		{job.Paused, "the queue is paused"},
	} {
		if note.applies {
			state += ", " + note.text
		}
	}
	if a.terminal {
		line("id", job.ID)
	}
	line("state", cmp.Or(state, "unknown"))
	if job.State != client.JobDone || job.Attempts > 0 {
		line("attempts", fmt.Sprint(job.Attempts))
	}
	at("due", job.Due)
	line("consumer", job.Consumer)
	at("lease ends", job.LeaseEnds)
	line("reason", job.Reason)
	at("died", job.Died)
	line("dead letter", a.either("", job.DeadLetter))
	for _, e := range job.Errors() {
		line("error", a.jobErrorText(e))
	}
	return out.String()
}

// countedState returns the name under which a job is counted and listed.
func countedState(job *client.JobStatus) string {
	switch {
	case job.State == client.JobWaiting && job.Blocked:
		return string(client.ListBlocked)
	case job.State == client.JobWaiting:
		return string(client.ListReady)
	case job.State == client.JobDelayed && job.Attempts > 0:
		return string(client.ListRetrying)
	}
	return string(job.State)
}

func (a *app) queueSnoozeCommand() *cobra.Command {
	var delay time.Duration
	return a.receiptCommand("snooze", "Return records to the queue for a while, without using an attempt",
		"  quire queue snooze mails sender RECEIPT --delay 10m",
		func(cmd *cobra.Command) {
			durationVar(cmd.Flags(), &delay, "delay", 0, "how long to wait before redelivery (required)")
			_ = cmd.MarkFlagRequired("delay") // the flag exists
		},
		func(q *client.Queue, ctx context.Context, receipts ...string) error {
			return q.Snooze(ctx, delay, receipts...)
		})
}
