package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/quirelog/quire/internal/broker/node"
)

func (a *app) clusterRecoverCommand() *cobra.Command {
	var lost []string
	var acceptLoss bool
	cmd := &cobra.Command{
		Use:   "recover DIR --lost NODE,… --accept-loss",
		Short: "Go on without most of the nodes, which are gone for ever",
		Long: "Have a cluster go on that has lost a majority of its nodes for ever, with what is in the\n" +
			"data directory DIR of one that is left. No broker may have it open. What only the lost nodes\n" +
			"had is LOST, acknowledged or not: readers are told how much, as far as it is known.\n\n" +
			"Take the directory of which `quire doctor --json` says that it has written most, and start its\n" +
			"broker first, then the other ones that are left. Never start one of the lost nodes again.",
		Example: "  quire cluster recover /var/lib/quire --lost n2,n3 --accept-loss",
		Args:    cobra.ExactArgs(1),
		RunE: a.run(func(_ context.Context, args []string) error {
			if len(lost) == 0 {
				return withHint(usage("it is not said which nodes are lost"), "name them all, with --lost")
			}
			if !acceptLoss {
				return withHint(usage("records that were acknowledged may be lost by this"),
					"start the nodes again if there is any way; else say --accept-loss")
			}
			out, err := node.Recover(vfs.Default, args[0], lost)
			if err != nil {
				return err
			}
			return a.printRecovered(args[0], &out)
		}),
	}
	cmd.Flags().StringSliceVar(&lost, "lost", nil, "names of the nodes that are gone for ever, separated by commas")
	cmd.Flags().BoolVar(&acceptLoss, "accept-loss", false, "lose what only those nodes had")
	return cmd
}

// recoveredOut is the JSON output of `cluster recover`. The keys are stable.
type recoveredOut struct {
	Node   string   `json:"node"`
	Left   []string `json:"left"`
	Lost   []string `json:"lost"`
	Topics []string `json:"topics"`
}

func (a *app) printRecovered(dir string, r *node.RecoveryReport) error {
	if a.json {
		out := recoveredOut{r.Node, []string{}, r.Lost, []string{}}
		out.Left, out.Topics = append(out.Left, r.Left...), append(out.Topics, r.Topics...)
		return a.printJSON(out)
	}
	fmt.Fprintf(a.stdout, "the cluster goes on with node %s, without %s\n", r.Node, strings.Join(r.Lost, ", "))
	fmt.Fprintf(a.stdout, "start it now with `quire serve --data %s`%s\n", dir, prefixedList(", and then ", r.Left))
	if len(r.Topics) == 0 {
		return nil
	}
	_, err := fmt.Fprintf(a.stdout, "these topics may have lost their last records: %s\n", strings.Join(r.Topics, " "))
	return err
}
