package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// pflag uses the first back-quoted text in a flag's usage as its placeholder.
func TestBackQuotesInFlagHelpArePlaceholders(t *testing.T) {
	placeholder := regexp.MustCompile(`^[^\s]+$`)
	var check func(*cobra.Command)
	check = func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			name, _ := pflag.UnquoteUsage(f)
			if strings.Contains(f.Usage, "`") && (!placeholder.MatchString(name) || name != strings.ToUpper(name)) {
				t.Errorf("%s --%s has the placeholder %q", cmd.CommandPath(), f.Name, name)
			}
		})
		for _, sub := range cmd.Commands() {
			check(sub)
		}
	}
	check((&app{}).root())
}
