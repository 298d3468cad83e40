package cli

import (
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// completionTimeout limits how long shell completion waits for topic names.
const completionTimeout = time.Second

// withTopicCompletion makes the shell complete the first argument of cmd with topic names, if a broker is
// reachable. The remaining arguments are completed according to the given cobra directive.
func (a *app) withTopicCompletion(cmd *cobra.Command, others cobra.ShellCompDirective) *cobra.Command {
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, others
		}
		a.timeout = min(a.timeout, completionTimeout)
		topics, err := a.listTopics(cmd.Context(), false)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		names := make([]string, 0, len(topics))
		for _, t := range topics {
			names = append(names, t.Name)
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
	return cmd
}

// addCompletion adds cobra's shell completion commands.
func addCompletion(root *cobra.Command) {
	root.InitDefaultCompletionCmd()
	for _, cmd := range root.Commands() {
		if cmd.Name() == "completion" {
			cmd.Args = cobra.ArbitraryArgs // so that an unknown shell gets an error listing the supported ones
			cmd.Example = "  source <(quire completion bash)\n  quire completion fish | source"
		}
	}
}

// helpCommand returns `quire help`. It replaces cobra's version, which exits successfully for an unknown
// command.
func helpCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "help [COMMAND]",
		Short:   "Show help for a command",
		Example: "  quire help topic create",
		RunE: func(cmd *cobra.Command, args []string) error {
			about, rest, err := cmd.Root().Find(args)
			if err != nil || len(rest) > 0 {
				return usage("unknown command %q", strings.Join(args, " "))
			}
			return about.Help()
		},
	}
}
