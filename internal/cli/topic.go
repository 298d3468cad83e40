package cli

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/topicfile"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

func (a *app) topicCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "topic",
		Short:   "Create, list, describe, change, delete, split and merge topics",
		Example: "  quire topic create orders\n  quire topic list",
		GroupID: groupData,
	}
	cmd.AddCommand(
		a.topicCreateCommand(), a.topicListCommand(),
		a.withTopicCompletion(a.topicDescribeCommand(), cobra.ShellCompDirectiveNoFileComp),
		a.withTopicCompletion(a.topicSetCommand(), cobra.ShellCompDirectiveNoFileComp),
		a.withTopicCompletion(a.topicDeleteCommand(), cobra.ShellCompDirectiveNoFileComp),
		a.withTopicCompletion(a.topicTrimCommand(), cobra.ShellCompDirectiveNoFileComp),
		a.withTopicCompletion(a.topicEraseKeyCommand(), cobra.ShellCompDirectiveNoFileComp),
		a.withTopicCompletion(a.topicErasuresCommand(), cobra.ShellCompDirectiveNoFileComp),
		a.withTopicCompletion(a.topicHistogramCommand(), cobra.ShellCompDirectiveNoFileComp),
		a.withTopicCompletion(a.topicSplitCommand(), cobra.ShellCompDirectiveNoFileComp),
		a.withTopicCompletion(a.topicMergeCommand(), cobra.ShellCompDirectiveNoFileComp),
		a.withTopicCompletion(a.topicReassignCommand(), cobra.ShellCompDirectiveNoFileComp),
		a.withTopicCompletion(a.topicCompactCommand(), cobra.ShellCompDirectiveNoFileComp),
	)
	return cmd
}

// needsSubcommand is the RunE of a command that only groups subcommands. It returns an error that lists them.
func needsSubcommand(cmd *cobra.Command, args []string) error {
	var names []string
	for _, c := range cmd.Commands() {
		names = append(names, c.Name())
	}
	if len(args) > 0 {
		return fmt.Errorf("unknown command %q for %q; available commands: %s",
			args[0], cmd.CommandPath(), strings.Join(names, ", "))
	}
	return fmt.Errorf("%q requires a subcommand: %s", cmd.CommandPath(), strings.Join(names, ", "))
}

// maxInitialRanges is the maximum value of `topic create --ranges`.
const maxInitialRanges = 256

func (a *app) topicCreateCommand() *cobra.Command {
	var topicType string
	var keyIndex, ifNotExists bool
	var ranges int
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a topic",
		Example: "  quire topic create orders\n" +
			"  quire topic create events --retention-age 168h --segment-bytes 67108864\n" +
			"  quire topic create accounts --key-index\n" +
			"  quire topic create clicks --ranges 8\n" +
			"  quire topic create payments --partitions 12\n" +
			"  quire topic create orders --if-not-exists",
		Args: cobra.ExactArgs(1),
	}
	flags := cmd.Flags()
	flags.StringVar(&topicType, "type", "log",
		"topic type: log (keeps every record), cache (latest value per key) or counter (sum per key)")
	flags.BoolVar(&keyIndex, "key-index", false, "index a log by key, for the cache commands, produce --if-version and fast reads of one key")
	flags.IntVar(&ranges, "ranges", 1,
		"initial number of ranges, which are not merged automatically; brokers split ranges further as load grows")
	flags.BoolVar(&ifNotExists, "if-not-exists", false, "succeed if a topic with this name and type exists, and leave its settings unchanged")
	// The flags come from the settings table, so that none can be missing. The broker validates the values.
	settings := slices.DeleteFunc(catalog.SettingsTable(), func(s catalog.Setting) bool { return s.Name == "key-index" })
	for _, s := range settings {
		flags.String(s.Name, "", fmt.Sprintf("%s (%s; default %s)", strings.ReplaceAll(s.Meaning, "`", ""), s.Allowed, s.Default))
	}
	flags.Lookup("compact").NoOptDefVal = "true"
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		cfg := client.TopicConfig{Type: topicType, Settings: map[string]string{}}
		for _, s := range settings {
			if f := cmd.Flags().Lookup(s.Name); f.Changed {
				cfg.Settings[s.Name] = f.Value.String()
			}
		}
		if keyIndex {
			cfg.Settings["key-index"] = "true"
		}
		if ranges < 1 || ranges > maxInitialRanges {
			return usage("--ranges must be between 1 and %d, got %d", maxInitialRanges, ranges)
		}
		if ranges > 1 && cmp.Or(cfg.Settings["partitions"], "0") != "0" {
			return usage("--ranges cannot be combined with --partitions, which creates one range for each partition")
		}
		return a.run(func(ctx context.Context, args []string) error {
			return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
				t, err := createTopic(ctx, c, args[0], cfg, ranges)
				switch {
				case ifNotExists && status.CodeOf(err) == status.TopicExists:
					return a.acceptExistingTopic(ctx, c, args[0], cfg)
				case err != nil:
					return err
				}
				return a.printTopic("created", t)
			})
		})(cmd, args)
	}
	return cmd
}

func createTopic(ctx context.Context, c *client.Client, name string, cfg client.TopicConfig, ranges int) (client.Topic, error) {
	t, err := c.Admin().CreateTopic(ctx, name, cfg)
	for n := 1; n < ranges && err == nil; n++ {
		// Each call splits the widest range, which keeps the ranges similar in width.
		if err = c.Admin().SplitTopic(ctx, name, nil); err != nil {
			err = fmt.Errorf("the topic was created with only %s; add more with `quire topic split`: %w", plural(n, "range"), err)
		}
	}
	return t, explainReplicas(err, cfg.Settings)
}

// acceptExistingTopic implements --if-not-exists. It fails if the topic differs from cfg in a way that cannot be
// changed, and warns about other differences.
func (a *app) acceptExistingTopic(ctx context.Context, c *client.Client, name string, cfg client.TopicConfig) error {
	d, err := c.Admin().DescribeTopic(ctx, name)
	if err != nil {
		return err
	}
	const hint = "use another name: the type and key-index of a topic cannot be changed"
	if d.Type != cmp.Or(cfg.Type, client.TopicLog) {
		return withHint(status.New(status.TopicExists, "topic %s already exists, but with the type %s", d.Name, d.Type), hint)
	}
	if cfg.Settings["key-index"] == "true" && d.Settings["key-index"] != "true" {
		return withHint(status.New(status.TopicExists, "topic %s already exists, but without key-index", d.Name), hint)
	}
	requested, err := catalog.ParseSettings(cfg.Settings)
	if err != nil {
		return err
	}
	if have := cmp.Or(d.Settings["partitions"], "0"); cfg.Settings["partitions"] != "" && have != "0" && have != requested.Values()["partitions"] {
		return withHint(status.New(status.TopicExists, "topic %s already exists, but with partitions=%s", d.Name, have),
			"add partitions with `quire topic set`, or use another name for a topic with fewer")
	}
	differing := requested.Values()
	maps.DeleteFunc(differing, func(name, value string) bool { return cfg.Settings[name] == "" || d.Settings[name] == value })
	if len(differing) > 0 {
		fmt.Fprintf(a.stderr, "quire: warning: the existing topic has other settings; to change them, run `quire topic set %s %s`\n",
			d.Name, formatSettings(differing))
	}
	return a.printTopic("found", d.Topic)
}

func (a *app) topicSetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set NAME key=value …",
		Short: "Change settings of a topic",
		Long: "Change settings of a topic. `quire topic describe` lists the available keys.\n\n" +
			"A higher value of partitions adds partitions, after a question on a terminal. Kafka producers\n" +
			"then send keys to other partitions. retention-bytes and retention-hold-bytes grow in\n" +
			"proportion, unless they are set too. If the command is interrupted, run it again.",
		Example: "  quire topic set orders retention-age=168h segment-bytes=67108864\n  quire topic set payments partitions=24",
		Args:    cobra.MinimumNArgs(2),
	}
	yes := yesFlag(cmd)
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		changes, err := parseSettings(args[1:])
		if err != nil {
			return err
		}
		grows, err := a.confirmGrowth(ctx, args[0], changes["partitions"], *yes)
		if err != nil {
			return err
		}
		err = a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			t, err := c.Admin().AlterTopic(ctx, args[0], changes)
			if err != nil {
				return explainReplicas(err, changes)
			}
			return a.printTopic("changed", t)
		})
		if grows && err != nil && status.Lookup(status.CodeOf(err)).Outcome != status.NotApplied {
			return withHint(err, "the topic may have some of the new partitions: run the command again to add the others")
		}
		return err
	})
	return cmd
}

// confirmGrowth reports whether a value of the setting partitions adds some to a topic. If so, it states the consequences, and asks on a
// terminal. It leaves invalid values for the broker to reject.
func (a *app) confirmGrowth(ctx context.Context, name, partitions string, yes bool) (grows bool, err error) {
	want, _ := strconv.Atoi(partitions)
	if want < 2 || want > catalog.MaxPartitions {
		return false, nil
	}
	have := 0
	err = a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
		d, err := c.Admin().DescribeTopic(ctx, name)
		have, _ = strconv.Atoi(d.Settings["partitions"])
		return err
	})
	if err != nil || have == 0 || have >= want {
		return false, err
	}
	if !a.willAsk(yes) {
		fmt.Fprintf(a.stderr, "quire: warning: %s\n", topicfile.GrowthWarning)
	}
	return true, a.confirm(ctx, yes, "This raises the partitions of %s from %d to %d. %s.", name, have, want, topicfile.GrowthWarning)
}

// explainReplicas adds a hint if the cluster has too few nodes for the requested number of replicas.
func explainReplicas(err error, settings map[string]string) error {
	if _, asked := settings["replicas"]; asked && status.CodeOf(err) == status.NotSupported {
		return withHint(err, "add brokers with `quire serve --join` first, or keep replicas=auto")
	}
	return err
}

// parseSettings parses key=value arguments. A key may use dashes, as in flags, or underscores, as in JSON.
func parseSettings(args []string) (map[string]string, error) {
	changes := make(map[string]string, len(args))
	for _, arg := range args {
		key, value, ok := strings.Cut(arg, "=")
		key = strings.ReplaceAll(key, "_", "-")
		if !ok || key == "" {
			return nil, usage("a setting must be key=value, got %q", arg)
		}
		if _, twice := changes[key]; twice {
			return nil, usage("setting %s is given twice", key)
		}
		changes[key] = value
	}
	return changes, nil
}

// printTopic prints the result of a request that returns a topic. done is a verb such as "created".
func (a *app) printTopic(done string, t client.Topic) error {
	if a.json {
		return a.printJSON(topicJSON(t))
	}
	_, err := fmt.Fprintf(a.stdout, "%s %s (%s)\n", done, t.Name, t.Type)
	return err
}

func (a *app) topicDeleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete NAME",
		Short:   "Delete a topic and its records",
		Example: "  quire topic delete orders",
		Args:    cobra.ExactArgs(1),
	}
	yes := yesFlag(cmd)
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		if a.willAsk(*yes) {
			if err := a.confirmTopicDeletion(ctx, args[0]); err != nil {
				return err
			}
		}
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			if err := c.Admin().DeleteTopic(ctx, args[0]); err != nil {
				return err
			}
			if a.json {
				return a.printJSON(map[string]string{"deleted": args[0]})
			}
			_, err := fmt.Fprintf(a.stdout, "deleted %s\n", args[0])
			return err
		})
	})
	return cmd
}

func (a *app) confirmTopicDeletion(ctx context.Context, name string) error {
	var d client.TopicDescription
	err := a.withClient(ctx, func(ctx context.Context, c *client.Client) (err error) {
		d, err = c.Admin().DescribeTopic(ctx, name)
		return err
	})
	if err != nil {
		return err
	}
	contents := plural(d.Records(), "record")
	if d.Type != client.TopicLog {
		contents = "keys"
	}
	return a.confirm(ctx, false, "This deletes topic %s with its %s (%s), its groups and its queues.", name, contents, sizeText(int64(d.Bytes())))
}

func (a *app) topicListCommand() *cobra.Command {
	var internal bool
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List topics, sorted by name",
		Example: "  quire topic list --json",
		Args:    cobra.NoArgs,
		RunE: a.run(func(ctx context.Context, _ []string) error {
			topics, err := a.listTopics(ctx, internal)
			if err != nil {
				return err
			}
			rows := make([][]string, 0, len(topics))
			for _, t := range topics {
				if a.json {
					if err := a.printJSON(topicJSON(t)); err != nil {
						return err
					}
					continue
				}
				rows = append(rows, []string{
					t.Name, t.Type, t.Settings["replicas"], t.Settings["ack"], t.Settings["fsync"],
					a.moment(t.Created),
				})
			}
			if a.json {
				return nil
			}
			return a.table("NAME TYPE REPLICAS ACK FSYNC CREATED", rows)
		}),
	}
	cmd.Flags().BoolVar(&internal, "internal", false, "include internal topics")
	return cmd
}

func (a *app) listTopics(ctx context.Context, internal bool) (topics []client.Topic, err error) {
	var opts []client.ListOption
	if internal {
		opts = append(opts, client.ListInternal())
	}
	err = a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
		for t, err := range c.Admin().Topics(ctx, opts...) {
			if err != nil {
				return err
			}
			topics = append(topics, t)
		}
		return nil
	})
	slices.SortFunc(topics, func(x, y client.Topic) int { return strings.Compare(x.Name, y.Name) })
	return topics, err
}
