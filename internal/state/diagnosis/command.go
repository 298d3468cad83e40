package diagnosis

import (
	"regexp"
	"slices"
	"strings"
)

// Every command in a remedy must be safe to paste into a terminal. None may take records from the application, use up
// their attempts, write test data or delete anything. A remedy that has no such command describes the action instead, and
// says what it loses.

// readerName names a group or queue. kind is "group" or "queue".
type readerName struct{ kind, topic, name string }

// command returns a subcommand of `quire group` or `quire queue` for this reader.
func (r readerName) command(verb string) string { return command(r.kind+" "+verb, r.topic, r.name) }

var plainWord = regexp.MustCompile(`^[\w./:=@%+,-]+$`)

// command returns a command line in backquotes. Clients choose the names of groups and queues, so the arguments are quoted
// for a shell.
func command(verb string, args ...string) string {
	line := "`quire " + verb
	if slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-") }) {
		line += " --"
	}
	for _, arg := range args {
		switch {
		case strings.Contains(arg, "`"): // it would seem to end the command
			arg = "$'" + strings.NewReplacer(`\`, `\\`, `'`, `\'`, "`", `\x60`).Replace(arg) + "'"
		case !plainWord.MatchString(arg):
			arg = "'" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
		}
		line += " " + arg
	}
	return line + "`"
}
