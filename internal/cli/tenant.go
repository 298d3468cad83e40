package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

func (a *app) tenantCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "tenant",
		Short: "Manage tenants and their quotas",
		Long: "Manage tenants, which isolate teams or customers. A tenant owns topics, named\n" +
			"TENANT/NAMESPACE/TOPIC, and identities that can see only those topics. For an identity\n" +
			"of the tenant acme, orders is short for acme/default/orders.",
		Example: "  quire tenant create acme storage=10GiB\n  quire access create acme/shop --tenant acme --allow 'write,share,manage:*'",
		GroupID: groupBroker,
	}
	cmd.AddCommand(
		a.quotaCommand((*client.Admin).CreateTenant, &cobra.Command{
			Use: "create NAME [QUOTA=VALUE...]", Short: "Create a tenant", Args: cobra.MinimumNArgs(1),
			Example: "  quire tenant create acme storage=10GiB topics=100",
		}),
		a.quotaCommand((*client.Admin).SetTenantQuota, &cobra.Command{
			Use: "set NAME QUOTA=VALUE...", Short: "Change the quotas of a tenant, shared by all its identities", Args: cobra.MinimumNArgs(2),
			Example: "  quire tenant set acme write-bytes=5MiB topics=0",
		}),
		a.tenantListCommand(), a.tenantDeleteCommand(), a.tenantShareCommand(), a.tenantUnshareCommand(), a.tenantSharesCommand(),
	)
	return cmd
}

func (a *app) accessQuotaCommand() *cobra.Command {
	return a.quotaCommand((*client.Admin).SetIdentityQuota, &cobra.Command{
		Use: "quota NAME QUOTA=VALUE...", Short: "Change the quotas of an identity", Args: cobra.MinimumNArgs(2),
		Example: "  quire access quota shop write-records=1000 connections=20",
	})
}

const quotaHelp = `.

  storage        bytes stored in topics, groups and queues, counting one replica
  topics         number of topics
  connections    connections and active HTTP requests, per broker
  write-records  records written per second, per broker
  write-bytes    bytes written per second, per broker
  read-bytes     bytes read per second, per broker

0 means no limit, which is the default.`

// quotaCommand fills in the help and RunE of cmd, whose arguments are a name followed by quotas.
func (a *app) quotaCommand(
	put func(*client.Admin, context.Context, string, client.Quota) (client.QuotaResult, error), cmd *cobra.Command,
) *cobra.Command {
	cmd.Long = cmd.Short + quotaHelp
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		quota, err := parseQuota(args[1:])
		if err != nil {
			return err
		}
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			result, err := put(c.Admin(), ctx, args[0], quota)
			if err != nil {
				return err
			}
			if !result.AuthRequired {
				fmt.Fprintln(a.stderr, "quire: this broker does not require authentication, so its clients see all "+
					"tenants and quotas do not apply to them; see `quire serve --secure`")
			}
			if a.json {
				return a.printJSON(map[string]any{"name": args[0], "quota": quota})
			}
			return nil
		})
	})
	return cmd
}

func parseQuota(args []string) (client.Quota, error) {
	quota := client.Quota{}
	for _, arg := range args {
		name, value, _ := strings.Cut(arg, "=")
		n, err := catalog.ParseSize(value)
		if err != nil {
			return nil, status.New(status.UsageError,
				"a quota must be QUOTA=VALUE, such as topics=100 or storage=10GiB, got %q", arg)
		}
		quota[name] = n
	}
	return quota, nil
}

func formatQuota(q client.Quota) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(q)) {
		value := fmt.Sprint(q[name])
		if name == "storage" || strings.HasSuffix(name, "-bytes") {
			value = catalog.FormatSize(q[name])
		}
		parts = append(parts, name+"="+value)
	}
	return strings.Join(parts, " ")
}

type tenantOut struct {
	Name        string       `json:"name"`
	Quota       client.Quota `json:"quota,omitempty"`
	Topics      uint64       `json:"topics"`
	StoredBytes uint64       `json:"stored_bytes"`
}

func (a *app) tenantListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "List tenants with their usage and quotas", Args: cobra.NoArgs,
		Example: "  quire tenant list",
	}
	cmd.RunE = a.run(func(ctx context.Context, _ []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			list, err := client.Collect(c.Admin().Tenants(ctx))
			var rows [][]string
			for _, t := range list {
				rows = append(rows, []string{t.Name, fmt.Sprint(t.Topics), a.sizeCell(t.StoredBytes), formatQuota(t.Quota)})
				if a.json && err == nil {
					err = a.printJSON(tenantOut(t))
				}
			}
			if a.json || err != nil {
				return err
			}
			return a.table("NAME TOPICS BYTES QUOTA", rows)
		})
	})
	return cmd
}

func (a *app) tenantDeleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "delete NAME", Short: "Delete a tenant that has no topics and no identities", Args: cobra.ExactArgs(1),
		Example: "  quire tenant delete acme",
	}
	yes := yesFlag(cmd)
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		if err := a.confirm(ctx, *yes, "This deletes tenant %s with its quotas, and the shares from and to it.", args[0]); err != nil {
			return err
		}
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			err := c.Admin().DeleteTenant(ctx, args[0])
			if err == nil && a.json {
				return a.printJSON(map[string]any{"deleted": args[0]})
			}
			return err
		})
	})
	return cmd
}
