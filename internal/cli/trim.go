package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/jsonl"
)

func (a *app) topicTrimCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "trim NAME --before POSITION",
		Short: "Permanently remove the oldest records of a topic",
		Long: "Permanently remove the records of a log topic that precede a position, even if groups or\n" +
			"queues have not consumed them. Readers that were behind get a gap. Dead letters are kept.\n\n" +
			"Brokers free the disk space in the background, in whole segments. A segment that also holds\n" +
			"newer records stays on disk until those are removed too.",
		Example: "  quire topic trim orders --before 30d --dry-run\n  quire topic trim orders --before end",
		Args:    cobra.ExactArgs(1),
	}
	before := cmd.Flags().String("before", "", "remove the records before this position: "+positionHelp)
	dryRun := cmd.Flags().Bool("dry-run", false, "show what would be removed, and change nothing")
	yes := yesFlag(cmd)
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		if *before == "" {
			return usage("--before is required; use --before end to remove all records")
		}
		at, err := a.parsePosition(*before)
		if err != nil {
			return err
		}
		var trim client.Trim
		request := func(call func(*client.Admin, context.Context, string, client.From) (client.Trim, error)) error {
			return a.withClient(ctx, func(ctx context.Context, c *client.Client) (err error) {
				trim, err = call(c.Admin(), ctx, args[0], at)
				return err
			})
		}
		if *dryRun || a.willAsk(*yes) {
			if err := request((*client.Admin).PreviewTrim); err != nil {
				return err
			}
			at = client.FromCursor(trim.Before) // keep the records that arrive while the user decides
		}
		if !*dryRun {
			if err := a.confirm(ctx, *yes, "This permanently removes %s from topic %s.", plural(trim.Records, "record"), args[0]); err != nil {
				return err
			}
			if err := request((*client.Admin).TrimTopic); err != nil {
				return err
			}
		}
		return a.printTrim(args[0], trim, *dryRun)
	})
	return cmd
}

func (a *app) printTrim(topic string, t client.Trim, dryRun bool) error {
	if a.json {
		return a.printJSON(jsonl.Trim{Before: t.Before, Records: t.Records, Bytes: t.Bytes, DryRun: dryRun, Unconfirmed: t.Unconfirmed})
	}
	if len(t.Unconfirmed) > 0 {
		fmt.Fprintf(a.stderr, "quire: these nodes did not confirm the trim, and may serve the records until they have caught up: %s\n",
			printable(strings.Join(t.Unconfirmed, ", ")))
	}
	format := "removed %s from %s, which frees %s\n"
	if dryRun {
		format = "would remove %s from %s, and free %s\n"
	}
	_, err := fmt.Fprintf(a.stdout, format, plural(t.Records, "record"), topic, a.size(t.Bytes))
	return err
}
