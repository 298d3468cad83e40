package cli

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

func (a *app) clusterClientsCommand() *cobra.Command {
	query := client.ConnectionQuery{Limit: 1000}
	cmd := &cobra.Command{
		Use:   "clients",
		Short: "List the client connections of all nodes, or close one",
		Long: "List the connections of native, HTTP, Redis and Kafka clients on all nodes, with the topics that\n" +
			"each has read, written, or consumed through a group or queue.\n\n" +
			"--close ends one connection. Most clients reconnect at once; `quire access revoke` keeps\n" +
			"one out.",
		Example: "  quire cluster clients\n  quire cluster clients --topic orders --json\n  quire cluster clients --close n2:hk3f0a1b2c",
		Args:    cobra.NoArgs,
	}
	flags := cmd.Flags()
	flags.StringVar(&query.Identity, "identity", "", "list only the connections of this identity")
	flags.StringVar(&query.Topic, "topic", "", "list only connections that have used this topic")
	flags.StringVar(&query.Protocol, "protocol", "", "list only connections of this protocol: native, http, redis or kafka")
	id := flags.String("close", "", "close the connection with this `ID`")
	for _, filter := range []string{"identity", "topic", "protocol"} {
		cmd.MarkFlagsMutuallyExclusive("close", filter)
	}
	cmd.RunE = a.run(func(ctx context.Context, _ []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			if !flags.Changed("close") {
				return a.listClients(ctx, c, query)
			}
			if err := c.Admin().CloseConnection(ctx, *id); err != nil {
				return err
			}
			if a.json {
				return a.printJSON(map[string]string{"closed": *id})
			}
			_, err := fmt.Fprintf(a.stdout, "closed %s\n", *id)
			return err
		})
	})
	return cmd
}

func (a *app) listClients(ctx context.Context, c *client.Client, query client.ConnectionQuery) error {
	ctx, pages := wire.Capture[*quirev1.ListClientsResponse](ctx)
	var all []client.Connection
	unreachable := map[string]string{}
	for more := true; more; more = query.Cursor != "" {
		page, err := c.Admin().Connections(ctx, query)
		if err != nil {
			return err
		}
		maps.Copy(unreachable, page.Unreachable)
		all, query.Cursor = append(all, page.Connections...), page.Next
	}
	if a.json {
		return printLines(a, view.ClientLines(pages.Take()...))
	}
	if err := a.printClients(all); err != nil {
		return err
	}
	for _, node := range slices.Sorted(maps.Keys(unreachable)) {
		fmt.Fprintf(a.stderr, "quire: warning: the clients of node %s are missing: %s\n", node, oneLine(unreachable[node]))
	}
	return nil
}

func (a *app) printClients(all []client.Connection) error {
	var rows [][]string
	for i := range all {
		c := &all[i]
		rows = append(rows, []string{
			c.ID, c.Protocol, cmp.Or(c.Identity, "-"), c.Address, printable(cmp.Or(c.Name, "-")), printable(cmp.Or(c.Library, "-")),
			max(time.Since(c.Connected), 0).Round(time.Second).String(), formatActivity(c),
		})
	}
	return a.table("ID PROTOCOL IDENTITY ADDRESS NAME LIBRARY AGE TOPICS", rows)
}

// formatActivity describes the topics that a connection has used.
func formatActivity(c *client.Connection) string {
	parts := []string{prefixedList("reads ", c.Reads), prefixedList("writes ", c.Writes), prefixedList("consumes ", c.Consumes)}
	if c.MoreTopics {
		parts = append(parts, "and more")
	}
	return cmp.Or(strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), "; "), "-")
}
