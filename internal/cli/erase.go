package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

func (a *app) clusterEraseCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "erase",
		Short: "Remove already deleted data from all disks now",
		Long: "Remove the bytes of deleted data from the disks of all nodes, which brokers otherwise do within\n" +
			"a day: the records of deleted topics, deleted, overwritten and expired values, removed entries\n" +
			"of Redis streams, and trimmed records. The command deletes no live data. It rewrites each cache\n" +
			"that has such values.\n\n" +
			"It waits until all running nodes are done, and lists deleted data that has to stay. It fails\n" +
			"if a node is down. Existing backups are not changed, and logs keep deleted keys and Durable\n" +
			"Streams until retention removes them. To remove a key from a log, use `quire topic erase-key`.",
		Example: "  quire topic delete customers --yes\n  quire cluster erase",
		Args:    cobra.NoArgs,
	}
	var wait time.Duration
	durationVar(cmd.Flags(), &wait, "wait", time.Hour, "how long to wait for the nodes")
	cmd.RunE = a.run(func(ctx context.Context, _ []string) error {
		return a.withClientWait(ctx, wait, func(ctx context.Context, c *client.Client) error {
			ctx, response := wire.Capture[*quirev1.EraseResponse](ctx)
			e, err := c.Admin().Erase(ctx, client.EraseOptions{Progress: a.erasureProgress()})
			if len(e.Nodes) == 0 {
				return err
			}
			if err := a.printErasure(view.ErasureOf(response.Last())); err != nil {
				return err
			}
			if err != nil {
				return withHint(withCode(err), "run the command again, with a longer --wait if nodes were still working")
			}
			if !e.Done() {
				return &cliError{
					err:  status.New(status.Unavailable, "deleted data may remain on the nodes that are down"),
					exit: 1, hint: "start them and run the command again; a node also erases by itself after it has returned",
				}
			}
			return nil
		})
	})
	return cmd
}

// erasureProgress returns a function that reports the changes in the work of nodes.
func (a *app) erasureProgress() func(client.Erasure) {
	var last []client.NodeErasure
	return func(e client.Erasure) {
		for _, n := range e.Nodes {
			if n.State == client.ErasureWorking && !slices.Contains(last, n) {
				fmt.Fprintf(a.stderr, "quire: %s: %s\n", printable(cmp.Or(n.Node, "broker")), oneLine(n.Detail))
			}
		}
		last = e.Nodes
	}
}

func (a *app) printErasure(e view.Erasure) error {
	if a.json {
		return a.printJSON(e)
	}
	var lines []byte
	for _, n := range e.Nodes {
		lines = fmt.Appendf(lines, "%s: %s", printable(cmp.Or(n.Node, "broker")), printable(n.State))
		if n.Detail != "" {
			lines = fmt.Appendf(lines, "; %s", oneLine(n.Detail))
		}
		lines = append(lines, '\n')
	}
	for _, d := range e.Retained {
		if lines = append(lines, "not erased"...); d.Topic != "" {
			lines = fmt.Appendf(lines, " in topic %s", printable(d.Topic))
		}
		lines = fmt.Appendf(lines, ": %s\n", oneLine(d.Reason))
	}
	_, err := a.stdout.Write(lines)
	return err
}
