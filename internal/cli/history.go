package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// historyCommand returns the history subcommand for groups or queues.
func (a *app) historyCommand(k readerKind) *cobra.Command {
	cmd := k.command("history", "Show the backlog of a "+string(k)+" during the last hour",
		"The rows are about 30 seconds apart, and ~ marks an estimate. A row of ? stands for a\n"+
			"time about which nothing is known, such as the time before a restart or a move to another node.")
	cmd.RunE = a.showHistory(k, func(ctx context.Context, c *client.Client, args []string) (client.Backlog, error) {
		return k.handle(c, args).History(ctx)
	})
	if k == queueKind {
		return cmd
	}
	return withKafkaFlag(cmd, a.showHistory(k, func(ctx context.Context, c *client.Client, args []string) (client.Backlog, error) {
		return c.KafkaGroup(args[0], args[1]).History(ctx)
	}))
}

func (a *app) showHistory(
	k readerKind, read func(context.Context, *client.Client, []string) (client.Backlog, error),
) func(*cobra.Command, []string) error {
	return a.run(func(ctx context.Context, args []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			ctx, response := wire.Capture[*quirev1.ReaderHistoryResponse](ctx)
			b, err := read(ctx, c, args)
			if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(view.HistoryOf(response.Last(), k == queueKind))
			}
			if b.Limited {
				a.note("the node has more active groups and queues than it can record, which may explain a gap")
			}
			return a.printHistory(k, &b)
		})
	})
}

func (a *app) printHistory(k readerKind, b *client.Backlog) error {
	heading, columns := "TIME LAG", 2
	if k == queueKind {
		heading, columns = "TIME DEPTH READY LEASED RETRYING", 5
	}
	var rows [][]string
	previous := b.From
	for _, p := range b.Points {
		if p.AfterGap {
			rows = append(rows, []string{jsonTime(previous), "?", "?", "?", "?"}[:columns])
		}
		about := ""
		if p.Estimated {
			about = "~"
		}
		rows = append(rows, []string{jsonTime(p.Time), about + number(p.Lag), about + number(p.Ready), number(p.Leased), number(p.Retrying)}[:columns])
		previous = p.Time
	}
	return a.table(heading, rows)
}
