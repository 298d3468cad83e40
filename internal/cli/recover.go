package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/quirelog/quire/internal/broker/clusterops"
)

func (a *app) clusterRecoverCommand() *cobra.Command {
	var lost []string
	var acceptLoss bool
	var yes *bool
	cmd := &cobra.Command{
		Use:   "recover DIR --lost NODE,… --accept-loss",
		Short: "Recover a cluster after the permanent loss of a majority of nodes",
		Long: "Recover a cluster that has permanently lost a majority of its nodes, using the data\n" +
			"directory DIR of a surviving node. That node must be stopped. Data that only the lost\n" +
			"nodes had is LOST, including acknowledged records. Consumers see a gap where the loss is\n" +
			"known.\n\n" +
			"Choose the directory for which `quire doctor --json` reports the highest value of\n" +
			"written. Start its broker first, then the other surviving nodes. Never restart a lost\n" +
			"node.",
		Example: "  quire cluster recover /var/lib/quire --lost n2,n3 --accept-loss",
		Args:    cobra.ExactArgs(1),
		RunE: a.run(func(ctx context.Context, args []string) error {
			if len(lost) == 0 {
				return withHint(usage("--lost is required"), "list all lost nodes with --lost, separated by commas")
			}
			if !acceptLoss {
				return withHint(usage("recovery may lose acknowledged records"),
					"restart the lost nodes if at all possible; otherwise pass --accept-loss")
			}
			if err := a.confirm(ctx, *yes, "This removes %s from the cluster permanently. Records that only those nodes hold are LOST, "+
				"including acknowledged ones.", strings.Join(lost, ", ")); err != nil {
				return err
			}
			out, err := clusterops.Recover(vfs.Default, args[0], lost)
			if err != nil {
				return err
			}
			return a.printRecovered(args[0], &out)
		}),
	}
	cmd.Flags().StringSliceVar(&lost, "lost", nil, "names of the permanently lost nodes, separated by commas")
	yes = yesFlag(cmd)
	cmd.Flags().BoolVar(&acceptLoss, "accept-loss", false, "accept the loss of data that only the lost nodes had")
	return cmd
}

// recoveredOut is the JSON output of `cluster recover`. The keys are stable.
type recoveredOut struct {
	Node   string   `json:"node"`
	Left   []string `json:"left"`
	Lost   []string `json:"lost"`
	Topics []string `json:"topics"`
}

func (a *app) printRecovered(dir string, r *clusterops.RecoveryReport) error {
	if r.OldOwner != "" {
		fmt.Fprintf(a.stderr, "the cluster deletes none of its existing objects in the bucket until you run `quire bucket adopt %s`\n", r.OldOwner)
	}
	if a.json {
		out := recoveredOut{r.Node, []string{}, r.Lost, []string{}}
		out.Left, out.Topics = append(out.Left, r.Left...), append(out.Topics, r.Topics...)
		return a.printJSON(out)
	}
	fmt.Fprintf(a.stdout, "recovered the cluster on node %s, without %s\n", r.Node, strings.Join(r.Lost, ", "))
	fmt.Fprintf(a.stdout, "start it now with `quire serve --data %s`%s\n", dir, prefixedList(", and then ", r.Left))
	if len(r.Topics) == 0 {
		return nil
	}
	_, err := fmt.Fprintf(a.stdout, "these topics may have lost their last records: %s\n", strings.Join(r.Topics, " "))
	return err
}
