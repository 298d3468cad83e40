package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

func (a *app) allReadersCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "readers [TOPIC]",
		Short: "List all consumer groups and queues with their lag",
		Long: "List the consumer groups and queues of all topics that you may read, or of one topic.\n" +
			"LAG is the number of uncommitted or unacknowledged records, with ~ before an estimate.\n" +
			"SECONDS is the age of the oldest of them; in a queue, it counts from when a job was due.\n" +
			"On a terminal and with --json, a queue also shows how many jobs are ready, leased,\n" +
			"delayed, retrying, and blocked behind their key. A Kafka group is listed once for each\n" +
			"of its topics, and its lag covers the partitions in which it has committed an offset.",
		Example: "  quire readers\n  quire readers orders --json",
		Args:    cobra.MaximumNArgs(1),
		GroupID: groupData,
	}
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withPagedClient(ctx, func(c *client.Client) error {
			topic := strings.Join(args, "")
			if a.json {
				return a.printReadersJSON(ctx, c, topic)
			}
			var rows [][]string
			for r, err := range c.Admin().Readers(ctx, topic) {
				if err != nil {
					return err
				}
				rows = append(rows, a.readerRow(&r))
			}
			for g, err := range c.Admin().KafkaGroups(ctx, topic) {
				if err != nil {
					return err
				}
				rows = append(rows, a.kafkaGroupRow(&g))
			}
			slices.SortStableFunc(rows, func(x, y []string) int { return cmp.Compare(x[0], y[0]) })
			return a.table("TOPIC KIND NAME LAG SECONDS STATE", rows)
		})
	})
	return a.withTopicCompletion(cmd, cobra.ShellCompDirectiveNoFileComp)
}

// withPagedClient is like withClient for an operation with any number of requests, which --timeout does not limit as a
// whole.
func (a *app) withPagedClient(ctx context.Context, requests func(*client.Client) error) error {
	return a.withClient(ctx, func(_ context.Context, c *client.Client) error { return requests(c) })
}

// printReadersJSON prints each page of groups and queues as it arrives.
func (a *app) printReadersJSON(ctx context.Context, c *client.Client, topic string) error {
	ctx, pages := wire.Capture[*quirev1.ListReaderLagResponse](ctx)
	flush := func(err error) error {
		if err != nil {
			return err
		}
		for _, page := range pages.Take() {
			for _, r := range view.ReadersOf(page) {
				if err := a.printJSON(r.ForCLI()); err != nil {
					return err
				}
			}
		}
		return nil
	}
	for _, err := range c.Admin().Readers(ctx, topic) {
		if err := flush(err); err != nil {
			return err
		}
	}
	for _, err := range c.Admin().KafkaGroups(ctx, topic) {
		if err := flush(err); err != nil {
			return err
		}
	}
	return nil
}

func (a *app) kafkaGroupRow(g *client.KafkaGroupInfo) []string {
	row := a.readerRow(&g.ReaderInfo)
	row[1], row[len(row)-1] = view.KafkaGroupKind, g.State+" "+row[len(row)-1]
	return row
}

func kindOf(r *client.ReaderInfo) readerKind {
	if r.IsQueue {
		return queueKind
	}
	return groupKind
}

func (a *app) readerRow(r *client.ReaderInfo) []string {
	row := []string{r.Topic, string(kindOf(r)), r.Name}
	if r.Unavailable != "" {
		return append(row, "?", "?", r.Unavailable)
	}
	state := fmt.Sprint("members=", r.Members)
	if r.IsQueue {
		state = fmt.Sprint("dead=", r.Dead)
	}
	if r.Counts != nil && a.terminal {
		state = countsText(r.Counts) + " " + state
	}
	if r.Paused {
		state = "paused " + state
	}
	return append(append(row, lagCells(r.Lag)...), state)
}

// lagCells returns the table cells LAG and SECONDS.
func lagCells(l client.Lag) []string {
	records := number(l.Records)
	if l.Estimated {
		records = "~" + records
	}
	return []string{records, fmt.Sprintf("%.1f", secondsSince(l.Oldest))}
}
