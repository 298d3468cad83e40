package cli

import "github.com/spf13/cobra"

// Tree returns the command tree for generating manual pages. Its commands must not be run.
func Tree() *cobra.Command {
	root := (&app{}).root()
	hideHostName(root)
	return root
}

// hideHostName replaces the default value of --node with a generic description. Otherwise the manual pages
// would show the host name of the machine that generated them.
func hideHostName(cmd *cobra.Command) {
	if f := cmd.Flags().Lookup("node"); f != nil && f.DefValue != "" {
		f.DefValue = "the host name"
	}
	for _, sub := range cmd.Commands() {
		hideHostName(sub)
	}
}
