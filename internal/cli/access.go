package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/auth/acl"
)

func (a *app) accessCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "access",
		Short: "Manage identities, roles and permissions",
		Long: "Manage identities, roles and permissions. A broker that is reachable from other hosts\n" +
			"requires authentication: each client connects with a URL that contains its token.\n" +
			"Anything that no rule allows is denied.",
		Example: "  quire access create shop --allow 'read,write:orders.*'\n  quire access explain shop write orders.eu",
		GroupID: groupBroker,
	}
	cmd.AddCommand(
		a.accessCreateCommand(), a.accessRoleCommand(), a.accessListCommand(), a.accessRevokeCommand(), a.accessExplainCommand(), a.accessCACommand(),
		a.accessQuotaCommand(), a.accessWhoamiCommand(), a.accessExportCommand(), a.accessApplyCommand(),
	)
	return cmd
}

const ruleHelp = "grant a rule RIGHTS:TOPIC, such as read,write:orders.* (repeatable); the permissions are read, " +
	"write, share (consumer groups and queues), manage and script (Redis scripts)"

func (a *app) accessCreateCommand() *cobra.Command {
	who := client.Access{}
	var expires time.Duration
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Create an identity or a new token, and print its credential URL",
		Long: "Create an identity and print its credential URL. The URL contains a token and is shown\n" +
			"only once.\n\n" +
			"If the identity exists, this issues an additional token, so that you can revoke the old\n" +
			"one after all clients have switched. --allow, --role and --tenant-admin replace the\n" +
			"identity's previous permissions.",
		Example: "  quire access create shop --allow 'read,write:orders.*'\n  quire access create ops --role admin",
		Args:    cobra.ExactArgs(1),
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&who.Allow, "allow", nil, ruleHelp)
	flags.StringSliceVar(&who.Roles, "role", nil, "roles to assign: admin, monitor (metrics and cluster status), "+
		"backup (takes backups), or a role created with 'quire access role'")
	flags.BoolVar(&who.External, "external", false, "issue no token; authenticate with a client certificate (serve "+
		"--tls-client-ca) or an identity provider (serve --oidc-issuer)")
	flags.StringVar(&who.Tenant, "tenant", "",
		"tenant of a new identity; its short topic names are resolved within this tenant")
	flags.BoolVar(&who.TenantAdmin, "tenant-admin", false,
		"grant all permissions on the tenant's topics, and let the identity manage the tenant's identities and shares")
	ifAbsent := flags.Bool("if-absent", false, "fail if the identity exists, instead of changing it")
	durationVar(flags, &expires, "expires", 0, "lifetime of the token, such as 90d; 0 means that it never expires")
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		who.Name = args[0]
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			create := c.Admin().Grant
			if *ifAbsent {
				create = c.Admin().CreateAccess
			}
			grant, err := create(ctx, who, expires)
			if err != nil {
				return err
			}
			if !grant.AuthRequired {
				fmt.Fprintln(a.stderr, "quire: this broker does not require authentication, because it listens "+
					"only on loopback or was started with --insecure")
			}
			if a.json {
				return a.printJSON(map[string]any{"name": who.Name, "url": grant.URL})
			}
			if grant.URL == "" {
				return nil
			}
			_, err = fmt.Fprintln(a.stdout, grant.URL)
			return err
		})
	})
	return cmd
}

func (a *app) accessRoleCommand() *cobra.Command {
	role := client.Access{Role: true}
	cmd := &cobra.Command{
		Use:     "role NAME",
		Short:   "Create or update a role, a set of rules that identities share",
		Example: "  quire access role reporting --allow 'read:orders.*' --allow read:customers\n  quire access create bi --role reporting",
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().StringArrayVar(&role.Allow, "allow", nil, ruleHelp)
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		role.Name = args[0]
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			_, err := c.Admin().Grant(ctx, role, 0)
			if err == nil && a.json {
				return a.printJSON(map[string]any{"role": role.Name, "allow": role.Allow})
			}
			return err
		})
	})
	return cmd
}

func (a *app) accessListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "List identities and roles with their permissions and token IDs", Args: cobra.NoArgs,
		Example: "  quire access list",
	}
	cmd.RunE = a.run(func(ctx context.Context, _ []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			list, err := client.Collect(c.Admin().Identities(ctx))
			if err != nil {
				return err
			}
			rows := make([][]string, len(list))
			for i := range list {
				if rows[i] = accessRow(&list[i]); !a.json {
					continue
				}
				if err := a.printJSON(accessOf(&list[i])); err != nil {
					return err
				}
			}
			if a.json {
				return nil
			}
			return a.table("NAME ROLES ALLOWED TOKENS TENANT QUOTA", rows)
		})
	})
	return cmd
}

func accessRow(who *client.Access) []string {
	name, tokens := who.Name, make([]string, len(who.Tokens))
	if who.External {
		tokens = append(tokens, "external")
	}
	if who.Role {
		name = "(role) " + name
	}
	for i, t := range who.Tokens {
		tokens[i] = t.ID + " unused"
		if !t.Used.IsZero() {
			tokens[i] = t.ID + " used " + t.Used.UTC().Format(time.DateOnly)
		}
		if !t.Expires.IsZero() {
			tokens[i] += " until " + t.Expires.UTC().Format(time.RFC3339)
		}
	}
	roles := strings.Join(who.Roles, " ")
	if who.TenantAdmin {
		roles = strings.TrimSpace("(tenant-admin) " + roles)
	}
	return []string{name, roles, strings.Join(who.Allow, " "), strings.Join(tokens, ", "), who.Tenant, formatQuota(who.Quota)}
}

type tokenOut struct {
	ID      string     `json:"id"`
	Created time.Time  `json:"created"`
	Expires *time.Time `json:"expires,omitempty"`
	Used    string     `json:"used,omitempty"`
}

type accessOut struct {
	Name   string     `json:"name"`
	Role   bool       `json:"role,omitempty"`
	Roles  []string   `json:"roles,omitempty"`
	Allow  []string   `json:"allow,omitempty"`
	Tokens []tokenOut `json:"tokens,omitempty"`
	// External is set if the identity authenticates with a client certificate or through an identity provider.
	External    bool         `json:"external,omitempty"`
	Tenant      string       `json:"tenant,omitempty"`
	Quota       client.Quota `json:"quota,omitempty"`
	TenantAdmin bool         `json:"tenant_admin,omitempty"`
}

func accessOf(who *client.Access) accessOut {
	out := accessOut{
		Name: who.Name, Role: who.Role, Roles: who.Roles, Allow: who.Allow, External: who.External, Tenant: who.Tenant, Quota: who.Quota,
		TenantAdmin: who.TenantAdmin,
	}
	for _, t := range who.Tokens {
		one := tokenOut{ID: t.ID, Created: t.Created.UTC()}
		if !t.Expires.IsZero() {
			expires := t.Expires.UTC()
			one.Expires = &expires
		}
		if !t.Used.IsZero() {
			one.Used = t.Used.UTC().Format(time.DateOnly)
		}
		out.Tokens = append(out.Tokens, one)
	}
	return out
}

func (a *app) accessRevokeCommand() *cobra.Command {
	who := client.Access{}
	cmd := &cobra.Command{
		Use:   "revoke NAME [TOKEN]",
		Short: "Revoke a token, or delete an identity or role",
		Long: "Revoke a token by the ID that `quire access list` shows. Without a token ID, delete the\n" +
			"identity and all its permissions. Affected clients are disconnected within a second.",
		Example: "  quire access revoke shop 3f1a5cf3",
		Args:    cobra.RangeArgs(1, 2),
	}
	cmd.Flags().BoolVar(&who.Role, "role", false, "treat NAME as a role")
	yes := yesFlag(cmd)
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		who.Name = args[0]
		token := strings.Join(args[1:], "")
		if err := a.confirm(ctx, *yes, "%s", acl.Redact(revocationLoss(&who, token))); err != nil {
			return err
		}
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			err := c.Admin().Revoke(ctx, who, token)
			if err == nil && a.json {
				return a.printJSON(map[string]any{"revoked": who.Name})
			}
			return err
		})
	})
	return cmd
}

// revocationLoss states what `access revoke` destroys.
func revocationLoss(who *client.Access, token string) string {
	switch {
	case token != "":
		return fmt.Sprintf("This revokes token %s of %s and disconnects the clients that use it. It cannot be restored.", token, who.Name)
	case who.Role:
		return fmt.Sprintf("This deletes role %s. Identities that have it lose its permissions.", who.Name)
	}
	return fmt.Sprintf("This deletes identity %s with its permissions and tokens, and disconnects its clients.", who.Name)
}

func (a *app) accessExplainCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "explain NAME RIGHT TOPIC",
		Short:   "Check an identity's permission on a topic and show the deciding rule",
		Example: "  quire access explain shop write orders.eu",
		Args:    cobra.ExactArgs(3),
	}
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			allowed, why, err := c.Admin().ExplainAccess(ctx, args[0], args[1], args[2])
			if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(map[string]any{"allowed": allowed, "why": why})
			}
			_, err = fmt.Fprintf(a.stdout, "%s: %s\n", map[bool]string{true: "yes", false: "no"}[allowed], why)
			return err
		})
	})
	return cmd
}

func (a *app) accessCACommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "ca",
		Short:   "Print the cluster's CA certificate for curl, browsers and other TLS clients",
		Example: "  quire access ca >quire-ca.pem\n  curl --cacert quire-ca.pem https://broker-1:4680/healthz",
		Args:    cobra.NoArgs,
	}
	cmd.RunE = a.run(func(ctx context.Context, _ []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			text, err := c.Admin().Authority(ctx)
			if err == nil {
				_, err = a.stdout.Write(text)
			}
			return err
		})
	})
	return cmd
}
