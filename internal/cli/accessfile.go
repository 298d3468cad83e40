package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/accessfile"
)

func (a *app) accessExportCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "export",
		Short: "Print tenants, shares, quotas, roles and identities as YAML, without tokens",
		Long: "Print tenants, shares, quotas, roles and identities as YAML for `quire access apply`. The\n" +
			"output is sorted and contains no tokens, so it can be kept in version control.",
		Example: "  quire access export >access.yaml",
		Args:    cobra.NoArgs,
		RunE: a.run(func(ctx context.Context, _ []string) error {
			return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
				file, err := c.Admin().ExportAccess(ctx)
				if err != nil {
					return err
				}
				if a.json {
					return a.printJSON(map[string]string{"file": string(file)})
				}
				_, err = a.stdout.Write(file)
				return err
			})
		}),
	}
}

func (a *app) accessApplyCommand() *cobra.Command {
	var opts client.ApplyOptions
	cmd := &cobra.Command{
		Use:   "apply FILE",
		Short: "Make tenants, shares, quotas, roles and identities match a YAML file",
		Long: "Make each tenant, role and identity in FILE match the file, and print the changes. FILE has\n" +
			"the format of `quire access export`; - reads it from stdin. Nothing changes unless the whole\n" +
			"file is valid.\n\n" +
			"Existing tokens keep working. `quire access create NAME` issues one for a new identity.\n" +
			"Entries that the file does not list are kept, unless you pass --prune.",
		Example: "  quire access apply access.yaml --dry-run\n  quire access apply access.yaml --prune",
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().BoolVar(&opts.DryRun, "dry-run", false, "print the changes without making them")
	cmd.Flags().BoolVar(&opts.Prune, "prune", false, "delete the tenants, roles and identities that the file does not list")
	yes := yesFlag(cmd)
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		file, err := a.readYAMLFile(args[0], "access file", "quire access export >access.yaml", accessfile.MaxBytes)
		if err != nil {
			return err
		}
		if !opts.DryRun && a.willAsk(*yes) {
			if opts.Plan, err = a.confirmAccessPlan(ctx, file, opts.Prune); err != nil {
				return err
			}
		}
		ctx, response := wire.Capture[*quirev1.AccessFileResponse](ctx)
		plan, err := a.applyAccess(ctx, file, opts)
		if err != nil {
			return err
		}
		if a.json {
			return a.printJSON(view.AccessPlanOf(response.Last(), !opts.DryRun))
		}
		return a.printAccessPlan(&plan, !opts.DryRun)
	})
	return cmd
}

func (a *app) applyAccess(ctx context.Context, file []byte, opts client.ApplyOptions) (plan client.AccessPlan, err error) {
	err = a.withClient(ctx, func(ctx context.Context, c *client.Client) (err error) {
		plan, err = c.Admin().ApplyAccess(ctx, file, opts)
		return err
	})
	return plan, hintAtFile(err)
}

// confirmAccessPlan does a dry run of an access file and asks the user to confirm if applying it would remove
// anything. It returns the ID that identifies the dry run's changes.
func (a *app) confirmAccessPlan(ctx context.Context, file []byte, prune bool) (string, error) {
	plan, err := a.applyAccess(ctx, file, client.ApplyOptions{DryRun: true, Prune: prune})
	if err != nil {
		return "", err
	}
	removes := func(detail string) bool { return strings.HasPrefix(detail, "-") }
	losses := slices.DeleteFunc(plan.Changes, func(c client.AccessChange) bool {
		return c.Action != "delete" && !slices.ContainsFunc(c.Details, removes)
	})
	if len(losses) == 0 {
		return plan.ID, nil
	}
	fmt.Fprint(a.stderr, formatAccessChanges(losses))
	return plan.ID, a.confirm(ctx, false, "This removes what is marked with - above. Deleted tokens cannot be restored.")
}

func formatAccessChanges(changes []client.AccessChange) string {
	var text strings.Builder
	for _, c := range changes {
		fmt.Fprintf(&text, "%s %s %s\n", c.Action, c.Kind, printable(c.Name))
		for _, detail := range c.Details {
			fmt.Fprintf(&text, "  %s\n", printable(detail))
		}
	}
	return text.String()
}

func (a *app) printAccessPlan(plan *client.AccessPlan, applied bool) error {
	if _, err := fmt.Fprintln(a.stdout, formatAccessChanges(plan.Changes)+planSummary(len(plan.Changes), applied)); err != nil {
		return err
	}
	needsToken := func(c client.AccessChange) bool {
		return c.Action == "create" && c.Kind == "identity" && !slices.Contains(c.Details, "+ external")
	}
	if i := slices.IndexFunc(plan.Changes, needsToken); i >= 0 && applied {
		fmt.Fprintf(a.stderr, "quire: new identities have no token yet: issue one with `quire access create %s`\n", plan.Changes[i].Name)
	}
	if n := len(plan.Unlisted); n > 0 {
		fmt.Fprintf(a.stderr, "quire: kept what the file does not list (%d in all, such as %s %s); --prune deletes it\n",
			n, plan.Unlisted[0].Kind, plan.Unlisted[0].Name)
	}
	return nil
}
