package cli

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

func (a *app) groupCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "group",
		Short:   "Inspect, pause, reset and delete consumer groups",
		Long:    "Inspect, pause, reset and delete consumer groups. Start a member with `quire consume --group`.",
		Example: "  quire consume orders --group billing --follow\n  quire group describe orders billing",
		GroupID: groupData,
	}
	for _, sub := range []*cobra.Command{
		a.readersCommand("groups", (*client.Admin).Groups), a.groupDescribeCommand(), a.historyCommand(groupKind), a.groupResetCommand(),
		a.pauseCommand(groupKind, true, "Each member commits the records that it has already received, and then stays in the\n"+
			"group without reading."),
		a.pauseCommand(groupKind, false, "The members continue from the group's position."),
		a.deleteReaderCommand(groupKind, "Delete a consumer group"),
	} {
		cmd.AddCommand(a.withTopicCompletion(sub, cobra.ShellCompDirectiveNoFileComp))
	}
	return cmd
}

// readersCommand returns the list subcommand for groups or queues.
func (a *app) readersCommand(what string, list func(*client.Admin, context.Context, string) iter.Seq2[string, error]) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list TOPIC",
		Short:   "List the " + what + " of a topic",
		Example: "  quire " + what[:len(what)-1] + " list orders",
		Args:    cobra.ExactArgs(1),
	}
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			empty := true
			for name, err := range list(c.Admin(), ctx, args[0]) {
				if empty = false; err != nil {
					return err
				}
				if a.json {
					err = a.printJSON(map[string]any{"name": name})
				} else {
					_, err = fmt.Fprintln(a.stdout, printable(name))
				}
				if err != nil {
					return err
				}
			}
			if empty {
				a.note("topic %s has no %s", args[0], what)
			}
			return nil
		})
	})
	return cmd
}

func (a *app) groupDescribeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "describe TOPIC GROUP",
		Short:   "Show the members and lag of a consumer group",
		Long:    "Show the members and lag of a consumer group. With --kafka, show the offsets and lag of a\nKafka group by partition.",
		Example: "  quire group describe orders billing\n  quire group describe orders billing --kafka",
		Args:    cobra.ExactArgs(2),
	}
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			ctx, response := wire.Capture[*quirev1.DescribeGroupResponse](ctx)
			info, err := c.Group(args[0], args[1]).Describe(ctx)
			if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(view.GroupOf(response.Last()).ForCLI())
			}
			var rows [][]string
			for _, m := range info.Members {
				rows = append(rows, append([]string{view.MemberName(m.ID, m.Name), fmt.Sprint(m.Parts)}, lagCells(m.Lag)...))
			}
			rows = append(rows, append([]string{a.either("(whole group)", "all"), ""}, lagCells(info.Lag)...))
			if err = a.table("MEMBER PARTS LAG SECONDS", rows); err == nil && info.Paused {
				_, err = fmt.Fprintln(a.stdout, a.either("the group is paused", "paused"))
			}
			if len(info.Members) == 0 {
				a.note("the group has no members")
			}
			return err
		})
	})
	return withKafkaFlag(cmd, a.run(a.describeKafkaGroup))
}

// secondsSince returns the seconds elapsed since t, or 0 if t is zero or in the future.
func secondsSince(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return max(time.Since(t).Seconds(), 0)
}
