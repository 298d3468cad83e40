package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/topicfile"
	"github.com/quirelog/quire/internal/cli/topicsync"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/status"
)

func (a *app) exportCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "export",
		Short: "Print the settings of all topics and queues as YAML",
		Long: "Print the settings of all topics and queues as YAML for `quire apply`. The output is sorted\n" +
			"and omits default settings, so it can be kept in version control. It contains no records;\n" +
			"see `quire backup` for those.",
		Example: "  quire export >topics.yaml",
		Args:    cobra.NoArgs,
		GroupID: groupData,
		RunE: a.run(func(ctx context.Context, _ []string) error {
			return a.withSyncer(ctx, func(s topicsync.Syncer) error {
				topics, hidden, err := s.Export(ctx)
				if err != nil {
					return err
				}
				file, err := topicfile.Format(topics)
				if err != nil {
					return err
				}
				if len(hidden) > 0 {
					fmt.Fprintf(a.stderr, "quire: warning: the file omits the queues of %s, such as %s, which you have no permission to see\n",
						plural(len(hidden), "topic"), hidden[0])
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

func (a *app) applyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "apply FILE",
		Short: "Create and update topics and queues to match a YAML file",
		Long: "Make each topic and queue in FILE match the file, and print the changes. FILE has the format\n" +
			"of `quire export`; - reads it from stdin. A setting that the file omits gets its default.\n" +
			"The whole file is checked before the first change.\n\n" +
			"  topics:\n" +
			"    orders:\n" +
			"      retention-age: 30d\n" +
			"      queues:\n" +
			"        billing: {max-attempts: 10}\n" +
			"    sessions: {type: cache, when-full: evict}\n\n" +
			"Topics and queues are never deleted. A change that deletes records, such as a shorter\n" +
			"retention, needs confirmation on a terminal, or --yes. Adding partitions asks only on a terminal.",
		Example: "  quire apply topics.yaml --dry-run\n  quire apply topics.yaml",
		Args:    cobra.ExactArgs(1),
		GroupID: groupData,
	}
	dryRun := cmd.Flags().Bool("dry-run", false, "check the file and print the changes without making them")
	yes := cmd.Flags().BoolP("yes", "y", false, "make changes that delete records or add partitions without asking")
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		content, err := a.readYAMLFile(args[0], "topic file", "quire export >topics.yaml", topicfile.MaxBytes)
		if err != nil {
			return err
		}
		file, err := topicfile.Parse(content)
		if err != nil {
			return hintAtFile(err)
		}
		return a.withSyncer(ctx, func(s topicsync.Syncer) error { return a.applyTopics(ctx, s, file, *dryRun, *yes) })
	})
	return cmd
}

func (a *app) withSyncer(ctx context.Context, requests func(topicsync.Syncer) error) error {
	return a.withPagedClient(ctx, func(c *client.Client) error { return requests(topicsync.Syncer{Client: c, Timeout: a.timeout}) })
}

// readYAMLFile reads a file, or stdin if path is -. name is what errors call the file, and export is a command line that
// writes one.
func (a *app) readYAMLFile(path, name, export string, maxBytes int) ([]byte, error) {
	in := a.stdin
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, withHint(usage("cannot read the %s: %w", name, err), "create one with `%s`", export)
		}
		defer f.Close()
		in = f
	}
	file, err := io.ReadAll(io.LimitReader(in, int64(maxBytes)+1))
	if err != nil {
		return nil, usage("cannot read the %s: %w", name, err)
	}
	if len(file) > maxBytes {
		return nil, usage("the %s must be at most %d bytes: split it", name, maxBytes)
	}
	return file, nil
}

// hintAtFile replaces the generic hint of an error whose cause is the content of a file.
func hintAtFile(err error) error {
	if code := status.CodeOf(err); code == status.InvalidArgument || code == status.ConditionFailed || code == status.NotSupported {
		return withHint(err, "correct the file and apply it again; --dry-run checks it without changing anything")
	}
	return err
}

func (a *app) applyTopics(ctx context.Context, s topicsync.Syncer, file []topicfile.Topic, dryRun, yes bool) error {
	plan, err := s.Plan(ctx, file)
	for _, c := range plan.Changes {
		for _, warning := range c.Warnings {
			fmt.Fprintf(a.stderr, "quire: warning: line %d: %s: %s\n", c.Line, printable(c.String()), warning)
		}
	}
	switch {
	case err != nil:
		return hintAtFile(err)
	case dryRun:
		return a.printTopicPlan(&plan, false)
	case !yes && len(plan.Destructive()) > 0:
		confirmed, err := a.confirmLosses(ctx, s, file, plan.Destructive())
		if err != nil {
			if a.json {
				_ = a.printTopicPlan(&plan, false) // the refusal is the error to report
			}
			return err
		}
		plan = confirmed
	}
	if slices.ContainsFunc(plan.Changes, func(c topicfile.Change) bool { return c.AddsPartitions }) {
		if err := a.confirm(ctx, yes, "The file adds partitions, with the consequences above."); err != nil {
			return err
		}
	}
	made, err := s.Apply(ctx, &plan)
	switch {
	case err == nil:
		return a.printTopicPlan(&plan, true)
	case len(made) == 0:
		return hintAtFile(err)
	case a.json:
		err = errors.Join(err, a.printJSON(topicPlanJSON(&topicfile.Plan{Changes: made}, false)))
	default:
		fmt.Fprint(a.stdout, formatTopicChanges(made))
	}
	return withHint(err, "%d of %d changes were made, and are listed above; remove the cause and apply the file again", len(made), len(plan.Changes))
}

// confirmLosses asks the user to confirm the changes that delete records, and returns a current plan that deletes no
// others. Unlike [app.confirm], it fails without a terminal: the command line does not show that a file is destructive.
func (a *app) confirmLosses(ctx context.Context, s topicsync.Syncer, file []topicfile.Topic, losses []topicfile.Change) (topicfile.Plan, error) {
	fmt.Fprint(a.stderr, formatTopicChanges(losses))
	if !a.willAsk(false) {
		return topicfile.Plan{}, withHint(
			status.New(status.ConditionFailed, "the file would delete records of %s, so nothing was changed", plural(len(losses), "topic")),
			"pass --yes to accept the changes marked with ! above")
	}
	if err := a.confirm(ctx, false, "The changes marked with ! above delete records, which cannot be undone."); err != nil {
		return topicfile.Plan{}, err
	}
	plan, err := s.Plan(ctx, file) // the user may have taken a long time
	if err == nil && !reflect.DeepEqual(plan.Destructive(), losses) {
		err = withHint(status.New(status.ConditionFailed, "the topics were changed meanwhile, so nothing was applied"), "apply the file again")
	}
	return plan, err
}

func actionOf(c *topicfile.Change) string {
	if c.Create {
		return "create"
	}
	return "update"
}

// detailsOf returns a line for each value that a change adds (+) or removes (-), as for an access file.
func detailsOf(c *topicfile.Change) (details []string) {
	if c.Create && c.Queue == "" {
		details = append(details, "+ type="+c.Type.String())
	}
	for _, s := range c.Settings {
		if !c.Create {
			details = append(details, "- "+s.Name+"="+s.Old)
		}
		details = append(details, "+ "+s.Name+"="+s.New)
	}
	return details
}

func formatTopicChanges(changes []topicfile.Change) string {
	var text strings.Builder
	for i := range changes {
		c := &changes[i]
		fmt.Fprintf(&text, "%s %s\n", actionOf(c), printable(c.String()))
		for _, detail := range detailsOf(c) {
			fmt.Fprintf(&text, "  %s\n", detail)
		}
		for _, loss := range c.Losses {
			fmt.Fprintf(&text, "  ! %s\n", loss)
		}
	}
	return text.String()
}

func (a *app) printTopicPlan(plan *topicfile.Plan, applied bool) error {
	if a.json {
		return a.printJSON(topicPlanJSON(plan, applied))
	}
	if _, err := fmt.Fprintln(a.stdout, formatTopicChanges(plan.Changes)+planSummary(len(plan.Changes), applied)); err != nil {
		return err
	}
	if n := len(plan.Unlisted); n > 0 {
		fmt.Fprintf(a.stderr, "quire: kept what the file does not list (%d in all, such as %s)\n", n, printable(plan.Unlisted[0].String()))
	}
	return nil
}

// planSummary returns the last line of the output of an apply command.
func planSummary(changes int, applied bool) string {
	switch {
	case changes == 0:
		return "no changes"
	case !applied:
		return "dry run: nothing was changed"
	}
	return "applied"
}

// topicPlanOut is the JSON output of `quire apply`. The keys are stable.
type topicPlanOut struct {
	Changes  []topicChangeOut `json:"changes"`
	Unlisted []targetOut      `json:"unlisted"`
	Applied  bool             `json:"applied"`
}

type targetOut struct {
	Kind  string `json:"kind"`
	Topic string `json:"topic"`
	Queue string `json:"queue,omitempty"`
}

type topicChangeOut struct {
	Action string `json:"action"`
	targetOut
	Details  []string `json:"details"`
	Losses   []string `json:"losses,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
}

func topicPlanJSON(plan *topicfile.Plan, applied bool) topicPlanOut {
	out := topicPlanOut{Changes: []topicChangeOut{}, Unlisted: []targetOut{}, Applied: applied}
	for i := range plan.Changes {
		c := &plan.Changes[i]
		out.Changes = append(out.Changes, topicChangeOut{actionOf(c), targetOut{c.Kind(), c.Topic, c.Queue}, jsonl.NonNil(detailsOf(c)), c.Losses, c.Warnings})
	}
	for _, t := range plan.Unlisted {
		out.Unlisted = append(out.Unlisted, targetOut{t.Kind(), t.Topic, t.Queue})
	}
	return out
}
