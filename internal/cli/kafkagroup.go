package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// withKafkaFlag adds the flag --kafka to a group's subcommand. It makes the command call run instead of its own function.
func withKafkaFlag(cmd *cobra.Command, run func(*cobra.Command, []string) error) *cobra.Command {
	kafka, native := cmd.Flags().Bool("kafka", false, "the group is a Kafka group"), cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *kafka {
			return run(cmd, args)
		}
		return native(cmd, args)
	}
	return cmd
}

func (a *app) describeKafkaGroup(ctx context.Context, args []string) error {
	return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
		ctx, response := wire.Capture[*quirev1.DescribeGroupResponse](ctx)
		d, err := c.KafkaGroup(args[0], args[1]).Describe(ctx)
		if err != nil {
			return err
		}
		if a.json {
			return a.printJSON(view.GroupOf(response.Last()))
		}
		var rows [][]string
		for _, p := range d.Partitions {
			lag := "-"
			if p.Offset >= 0 {
				lag = number(p.Lag)
			}
			rows = append(rows, []string{fmt.Sprint(p.Partition), offsetCell(p.Offset), offsetCell(p.Start), offsetCell(p.End), lag, p.Member})
		}
		rows = append(rows, []string{"all", "-", "-", "-", number(d.Lag.Records), ""})
		err = a.table("PARTITION OFFSET START END LAG MEMBER", rows)
		a.note("the group is %s, and %.1f seconds behind", d.State, secondsSince(d.Lag.Oldest))
		return err
	})
}

// offsetCell formats a Kafka offset, which is negative if there is none.
func offsetCell(offset int64) string {
	if offset < 0 {
		return "-"
	}
	return fmt.Sprint(offset)
}

// withKafkaReset extends the command that resets a group to Kafka groups.
func (a *app) withKafkaReset(cmd *cobra.Command, to *string) *cobra.Command {
	flags := cmd.Flags()
	offset := flags.Int64("offset", 0, "with --kafka, the new offset, instead of --to")
	partitions := flags.Int32Slice("partition", nil, "with --kafka, reset only these partitions")
	cmd.Long += "\n\nA Kafka group must have no members, and needs the permission share on all its topics. A time\n" +
		"then refers to the records' own timestamps."
	cmd.Example += "\n  quire group reset orders billing --kafka --partition 2 --offset 1500"
	cmd.PreRunE = func(*cobra.Command, []string) error {
		switch kafka, _ := flags.GetBool("kafka"); {
		case !kafka && (flags.Changed("offset") || flags.Changed("partition")):
			return usage("--offset and --partition require --kafka")
		case flags.Changed("offset") && flags.Changed("to"):
			return usage("--offset cannot be combined with --to")
		case flags.Changed("offset"):
			return flags.SetAnnotation("to", cobra.BashCompOneRequiredFlag, []string{"false"})
		}
		return nil
	}
	return withKafkaFlag(cmd, a.run(func(ctx context.Context, args []string) (err error) {
		reset := client.KafkaReset{Partitions: *partitions}
		if flags.Changed("offset") {
			reset.Offset = offset
		} else if reset.To, err = a.parsePosition(*to); err != nil {
			return err
		}
		reset.DryRun, _ = flags.GetBool("dry-run")
		yes, _ := flags.GetBool("yes")
		return a.resetKafkaGroup(ctx, args, reset, yes)
	}))
}

func (a *app) resetKafkaGroup(ctx context.Context, args []string, reset client.KafkaReset, yes bool) error {
	name := "Kafka " + groupKind.describe(args)
	var result client.KafkaResetResult
	var response *quirev1.ResetKafkaGroupResponse
	send := func(r client.KafkaReset) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) (err error) {
			ctx, responses := wire.Capture[*quirev1.ResetKafkaGroupResponse](ctx)
			if result, err = c.KafkaGroup(args[0], args[1]).Reset(ctx, r); err == nil {
				response = responses.Last()
			}
			return err
		})
	}
	if preview := reset; !reset.DryRun && a.willAsk(yes) {
		preview.DryRun = true
		if err := send(preview); err != nil {
			return err
		}
		if err := a.confirm(ctx, yes, "%s", describeEffect(name, result.ResetEffect)); err != nil {
			return err
		}
	}
	if err := send(reset); err != nil {
		return err
	}
	if result.Created && reset.DryRun {
		fmt.Fprintln(a.stderr, "would create", printable(name))
	} else if result.Created {
		fmt.Fprintln(a.stderr, "created", printable(name))
	}
	if a.json {
		return a.printJSON(view.KafkaResetOf(response))
	}
	var rows [][]string
	for _, p := range result.Partitions {
		rows = append(rows, []string{fmt.Sprint(p.Partition), offsetCell(p.Previous), offsetCell(p.Offset)})
	}
	if err := a.table("PARTITION PREVIOUS OFFSET", rows); err != nil {
		return err
	}
	_, err := fmt.Fprintf(a.stdout, "skipped=%d repeated=%d\n", result.Skipped, result.Repeated)
	return err
}
