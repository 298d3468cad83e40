package cli

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

func (a *app) accessWhoamiCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "whoami [TOPIC...]",
		Short:   "Show your identity, and your permissions on the cluster and on the given topics",
		Example: "  quire access whoami\n  quire access whoami orders --json",
		RunE: a.run(func(ctx context.Context, topics []string) error {
			return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
				ctx, response := wire.Capture[*quirev1.WhoamiResponse](ctx)
				login, err := c.Admin().Whoami(ctx, topics...)
				if err != nil {
					return err
				}
				if a.json {
					return a.printJSON(view.WhoamiOf(response.Last()))
				}
				return a.printLogin(&login)
			})
		}),
	}
}

func (a *app) printLogin(l *client.Login) error {
	switch {
	case l.Name == "":
		fmt.Fprint(a.stdout, "this broker does not require authentication\n\n")
	case l.Expires.IsZero():
		fmt.Fprintf(a.stdout, "%s of tenant %s\n\n", l.Name, l.Tenant)
	default:
		fmt.Fprintf(a.stdout, "%s of tenant %s, until %s\n\n", l.Name, l.Tenant, jsonTime(l.Expires))
	}
	var rows [][]string
	for _, p := range l.Permissions {
		allowed := "yes"
		if !p.Allowed {
			allowed = "no, needs " + p.Needs
		}
		rows = append(rows, []string{p.Permission, cmp.Or(p.Topic, "(cluster)"), allowed})
	}
	return a.table("PERMISSION ON ALLOWED", rows)
}
