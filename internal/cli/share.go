package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
)

func (a *app) tenantShareCommand() *cobra.Command {
	return a.changeShareCommand((*client.Admin).ShareTopic, &cobra.Command{
		Use: "share TOPIC TENANT", Short: "Let another tenant read a topic",
		Long: "Let another tenant read a topic, or all topics with a prefix such as orders.*. An identity\n" +
			"of that tenant also needs a rule that names the topic, and reads it by its full name. It\n" +
			"cannot write the topic or use its groups and queues.",
		Example: "  quire tenant share acme/default/orders beta\n" +
			"  quire access create beta/bi --tenant beta --allow read:acme/default/orders",
	})
}

func (a *app) tenantUnshareCommand() *cobra.Command {
	return a.changeShareCommand((*client.Admin).UnshareTopic, &cobra.Command{
		Use: "unshare TOPIC TENANT", Short: "Stop another tenant from reading a shared topic",
		Example: "  quire tenant unshare acme/default/orders beta",
	})
}

type shareOut struct {
	Topic  string `json:"topic"`
	Reader string `json:"reader"`
}

// changeShareCommand turns cmd into a command that adds or removes a topic share by calling the given Admin
// method. Its arguments are the topic and the tenant that reads it.
func (a *app) changeShareCommand(change func(*client.Admin, context.Context, client.TopicShare) error, cmd *cobra.Command) *cobra.Command {
	cmd.Args = cobra.ExactArgs(2)
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			share := client.TopicShare{Topic: args[0], Reader: args[1]}
			err := change(c.Admin(), ctx, share)
			if err == nil && a.json {
				return a.printJSON(shareOut(share))
			}
			return err
		})
	})
	return cmd
}

func (a *app) tenantSharesCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "shares", Short: "List the topics that tenants share with each other", Args: cobra.NoArgs,
		Example: "  quire tenant shares",
	}
	cmd.RunE = a.run(func(ctx context.Context, _ []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			var rows [][]string
			for share, err := range c.Admin().TopicShares(ctx) {
				if err == nil && a.json {
					err = a.printJSON(shareOut(share))
				}
				if err != nil {
					return err
				}
				rows = append(rows, []string{share.Topic, share.Reader})
			}
			if a.json {
				return nil
			}
			return a.table("TOPIC READER", rows)
		})
	})
	return cmd
}
