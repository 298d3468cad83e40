package cli

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
)

func (a *app) groupCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "group",
		Short:   "Inspect, reset and delete consumer groups",
		Long:    "Inspect, reset and delete consumer groups. Start a member with `quire consume --group`.",
		Example: "  quire consume orders --group billing --follow\n  quire group describe orders billing",
		GroupID: groupData,
	}
	for _, sub := range []*cobra.Command{
		a.readersCommand("groups", (*client.Admin).Groups), a.groupDescribeCommand(), a.groupResetCommand(),
		a.deleteReaderCommand("GROUP", "Delete a consumer group", func(ctx context.Context, c *client.Client, topic, name string) error {
			return c.Group(topic, name).Delete(ctx)
		}),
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
			for name, err := range list(c.Admin(), ctx, args[0]) {
				if err != nil {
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
			return nil
		})
	})
	return cmd
}

// deleteReaderCommand returns the delete subcommand for groups or queues.
func (a *app) deleteReaderCommand(arg, short string, remove func(context.Context, *client.Client, string, string) error) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete TOPIC " + arg,
		Short:   short,
		Long:    short + ".\nUsing the name again creates a new one with no saved progress.",
		Example: "  quire " + map[string]string{"GROUP": "group delete orders billing", "QUEUE": "queue delete mails sender"}[arg],
		Args:    cobra.ExactArgs(2),
	}
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			if err := remove(ctx, c, args[0], args[1]); err != nil {
				return err
			}
			if a.json {
				return a.printJSON(map[string]any{"deleted": args[1]})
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
		Example: "  quire group describe orders billing",
		Args:    cobra.ExactArgs(2),
	}
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			info, err := c.Group(args[0], args[1]).Describe(ctx)
			if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(groupOf(&info))
			}
			var rows [][]string
			row := func(name, parts string, records uint64, oldest time.Time) {
				rows = append(rows, []string{name, parts, number(records), fmt.Sprintf("%.1f", secondsSince(oldest))})
			}
			for _, m := range info.Members {
				row(memberName(&m), fmt.Sprint(m.Parts), m.Lag.Records, m.Lag.Oldest)
			}
			row("all", "", info.Lag.Records, info.Lag.Oldest)
			return a.table("MEMBER PARTS LAG SECONDS", rows)
		})
	})
	return cmd
}

// memberName returns the member's name, or its ID if it has no name.
func memberName(m *client.MemberInfo) string {
	if m.Name != "" {
		return m.Name
	}
	return fmt.Sprintf("%x", m.ID)
}

// secondsSince returns the seconds elapsed since t, or 0 if t is zero or in the future.
func secondsSince(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return max(time.Since(t).Seconds(), 0)
}

type lagOut struct {
	Records uint64  `json:"lag_records"`
	Seconds float64 `json:"lag_seconds"`
}

type readerOut struct {
	Member string `json:"member"`
	Parts  int    `json:"parts"`
	lagOut
}

type groupOut struct {
	lagOut
	Cursor  string      `json:"cursor"`
	Members []readerOut `json:"members"`
}

func groupOf(info *client.GroupDescription) groupOut {
	out := groupOut{lagOut{info.Lag.Records, secondsSince(info.Lag.Oldest)}, info.Cursor, []readerOut{}}
	for i := range info.Members {
		m := &info.Members[i]
		out.Members = append(out.Members, readerOut{memberName(m), m.Parts, lagOut{m.Lag.Records, secondsSince(m.Lag.Oldest)}})
	}
	return out
}

func (a *app) groupResetCommand() *cobra.Command {
	var to string
	cmd := &cobra.Command{
		Use:     "reset TOPIC GROUP --to PLACE",
		Short:   "Move a consumer group's position forward or back",
		Example: "  quire group reset orders billing --to 2016-01-01T00:00:00Z",
		Args:    cobra.ExactArgs(2),
	}
	cmd.Flags().StringVar(&to, "to", "", positionHelp)
	_ = cmd.MarkFlagRequired("to")
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			place, err := a.parsePosition(to)
			if err != nil {
				return err
			}
			cursor, err := c.Group(args[0], args[1]).Reset(ctx, place)
			if err != nil {
				return err
			}
			return a.printCursor(cursor)
		})
	})
	return cmd
}
