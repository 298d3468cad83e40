package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/status"
)

// yesFlag adds --yes to a destructive command. Pass its value to [app.confirm].
func yesFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().BoolP("yes", "y", false, "do not ask for confirmation on a terminal")
}

// willAsk reports whether [app.confirm] would ask. A command checks it before it spends a request on finding out what
// would be lost, so that a script needs no additional permission.
func (a *app) willAsk(yes bool) bool { return !yes && isTerminal(a.stdin) && isTerminal(a.stderr) }

// confirm prints a sentence that states what will be lost, and returns an error unless the user agrees. It returns nil
// without printing if yes is set, or if stdin or stderr is not a terminal.
//
// Call it outside [app.withClient], whose timeout would otherwise include the time that the user takes to answer.
func (a *app) confirm(ctx context.Context, yes bool, format string, args ...any) error {
	if !a.willAsk(yes) {
		return nil
	}
	return askToContinue(ctx, a.stdin, a.stderr, fmt.Sprintf(format, args...))
}

// askToContinue prints loss and a question, and returns nil if the next line of input is y or yes.
func askToContinue(ctx context.Context, in io.Reader, out io.Writer, loss string) error {
	fmt.Fprintf(out, "%s\nContinue? [y/N] ", printable(loss))
	// A read from a terminal cannot be interrupted. After Ctrl-C, the goroutine ends with the process.
	answers := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(in).ReadString('\n') // the end of the input is an empty answer
		answers <- line
	}()
	var answer string
	select {
	case answer = <-answers:
	case <-ctx.Done():
	}
	if !strings.HasSuffix(answer, "\n") {
		fmt.Fprintln(out)
	}
	if answer = strings.ToLower(strings.TrimSpace(answer)); answer == "y" || answer == "yes" {
		return nil
	}
	return withHint(failed(status.New(status.Canceled, "not confirmed, so nothing was changed")),
		"answer y, or pass --yes to skip the question")
}
