package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
)

func (a *app) queueClearMissedCommand() *cobra.Command {
	cmd := queueKind.command("clear-missed", "Set a queue's count of missed records to zero",
		"Records that retention, compaction or a trim removed before the queue finished them are a\n"+
			"problem in `quire why`, the console and the alerts until you run this. It removes no job.")
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withQueue(ctx, args, func(ctx context.Context, q *client.Queue) error {
			if err := q.ClearMissed(ctx); err != nil {
				return err
			}
			if a.json {
				return a.printJSON(map[string]any{"missed": 0})
			}
			_, err := fmt.Fprintln(a.stdout, "cleared the missed records of", printable(args[1]))
			return err
		})
	})
	return cmd
}
