package cli

import "github.com/spf13/cobra"

// Tree returns the command tree for generating manual pages. Its commands must not be run.
func Tree() *cobra.Command {
	root := (&app{}).root()
	// The default is the name of the machine that generates the pages, which means nothing to their reader.
	if serve, _, err := root.Find([]string{"serve"}); err == nil {
		serve.Flags().Lookup("node").DefValue = "the host name"
	}
	return root
}
