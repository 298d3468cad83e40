package cli

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// maxSuggestions limits the commands or flags that a hint lists.
const maxSuggestions = 3

// synonyms maps words that other programs use to the commands that have that role here.
var synonyms = map[string][]string{
	"ls": {"list", "scan"}, "list": {"scan", "nodes"}, "keys": {"scan"},
	"rm": {"delete", "remove", "revoke"}, "del": {"delete"}, "remove": {"delete", "revoke"}, "drop": {"delete"},
	"delete": {"remove", "revoke", "discard"},
	"show":   {"describe"}, "info": {"describe"}, "get": {"describe"}, "inspect": {"describe"}, "status": {"describe"},
	"add": {"create"}, "new": {"create"}, "alter": {"set"}, "update": {"set"}, "edit": {"set"}, "set": {"put"},
	"publish": {"produce"}, "pub": {"produce"}, "send": {"produce"}, "write": {"produce"},
	"read": {"consume"}, "tail": {"consume"}, "sub": {"consume"}, "subscribe": {"consume"},
	"start": {"serve"}, "run": {"serve"}, "lag": {"readers"}, "consumers": {"readers"},
	"dlq": {"dead"}, "retry": {"redrive"}, "incr": {"add"},
}

// usageHint returns the hint for a command line that cobra has rejected with err.
func usageHint(cmd *cobra.Command, args []string, err error) string {
	var similar []string
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		similar = similarFlags(cmd, unknown.GetSpecifiedName())
	} else if _, rest, _ := cmd.Root().Find(args); cmd.HasSubCommands() {
		_ = cmd.ParseFlags(rest) // only to separate the words from the flags
		for _, c := range similarCommands(cmd, cmd.Flags().Args()) {
			similar = append(similar, c.CommandPath())
		}
	}
	help := "see `" + cmd.CommandPath() + " --help`"
	if len(similar) == 0 || len(similar) > maxSuggestions {
		return help
	}
	return "did you mean `" + strings.Join(similar, "` or `") + "`? Otherwise, " + help
}

// similarCommands returns the commands that the user may have meant with words, of which the first is not a subcommand
// of parent.
func similarCommands(parent *cobra.Command, words []string) []*cobra.Command {
	if len(words) == 0 {
		return nil
	}
	word, next := strings.ToLower(words[0]), strings.ToLower(strings.Join(words[1:min(2, len(words))], ""))
	if noun := subcommand(parent, strings.TrimSuffix(next, "s")); noun != nil { // "create topic"
		if verb := subcommand(noun, word); verb != nil {
			return []*cobra.Command{verb}
		}
	}
	if noun := cmp.Or(subcommand(parent, word), subcommand(parent, strings.TrimSuffix(word, "s"))); noun != nil { // "topics", "topics create"
		return []*cobra.Command{cmp.Or(subcommand(noun, next), subcommand(noun, "list"), noun)}
	}
	var nested, misspelled []*cobra.Command
	for _, c := range parent.Commands() {
		if i := slices.IndexFunc(c.Commands(), func(sub *cobra.Command) bool { return sub.Name() == word }); i >= 0 { // "status"
			nested = append(nested, c.Commands()[i])
		}
		if c.IsAvailableCommand() && resembles(word, c.Name()) {
			misspelled = append(misspelled, cmp.Or(subcommand(c, next), c))
		}
	}
	if len(nested) > 0 {
		return nested
	}
	return misspelled
}

// subcommand returns the subcommand that has a name or is known by it elsewhere, or nil.
func subcommand(parent *cobra.Command, name string) *cobra.Command {
	for _, name := range append([]string{name}, synonyms[name]...) {
		if i := slices.IndexFunc(parent.Commands(), func(c *cobra.Command) bool { return c.Name() == name }); i >= 0 {
			return parent.Commands()[i]
		}
	}
	return nil
}

func similarFlags(cmd *cobra.Command, name string) (similar []string) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && resembles(strings.ToLower(name), f.Name) {
			similar = append(similar, "--"+f.Name)
		}
	})
	return similar
}

// resembles reports whether typed is the start of name, or differs from it by one typing mistake.
func resembles(typed, name string) bool {
	if len(typed) < 3 {
		return false
	}
	if strings.HasPrefix(name, typed) {
		return true
	}
	for typed != "" && name != "" && typed[0] == name[0] {
		typed, name = typed[1:], name[1:]
	}
	restTyped, restName := typed[min(1, len(typed)):], name[min(1, len(name)):]
	swapped := len(typed) > 1 && string(typed[1])+string(typed[0])+typed[2:] == name
	return swapped || restTyped == restName || restTyped == name || typed == restName
}
