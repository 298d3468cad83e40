// Package cli implements the quire command line. Each command parses its flags, calls a lower-level package to
// do the work, and prints the result.
//
// Results go to stdout; progress, warnings and errors go to stderr. The exit status is derived from the error
// code (see package status). Command names, JSON keys and exit statuses are stable, because scripts depend on
// them.
//
// Only cmd/quire and tests import this package.
package cli

import (
	"context"
	"fmt"
	"io"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/status"
)

// app holds the state shared by all commands: the standard streams, the environment and the global flags.
type app struct {
	stdin   io.Reader
	stdout  io.Writer
	stderr  io.Writer
	environ []string
	// terminal reports whether stdout is a terminal.
	terminal bool
	// duplicates counts the appended records that the broker has dropped because of their message IDs.
	duplicates atomic.Uint64

	addr string
	// fromEnvironment is the value of QUIRE_ADDR.
	fromEnvironment string
	json            bool
	timeout         time.Duration
}

// Main runs one command line and returns its exit status. args excludes the program name, and environ has the
// format of os.Environ. Canceling ctx has the same effect as Ctrl-C.
func Main(
	ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer, environ []string,
) int {
	// Ignore SIGPIPE so that a closed pipe (head, less) shows up as a write error and the command can clean up.
	signal.Ignore(syscall.SIGPIPE)

	a := &app{stdin: stdin, stdout: &stdoutWriter{escapeIfTerminal(stdout)}, stderr: stderr, environ: environ, terminal: isTerminal(stdout)}
	root := a.root()
	root.SetArgs(moveNegativeDelta(root, args))
	root.SetIn(stdin)
	root.SetOut(a.stdout)
	root.SetErr(stderr)
	cmd, err := root.ExecuteContextC(ctx)
	return a.exit(cmd, args, err)
}

// root builds the command tree.
func (a *app) root() *cobra.Command {
	root := &cobra.Command{
		Use:   "quire",
		Short: "Run and use Quire, a replicated log for streams, queues, caches and counters",
		Long: "Quire is a durable, replicated, append-only log with per-key ordering. It can be read as\n" +
			"a stream, a consumer group, a queue, a cache or counters.\n\n" +
			"`quire serve` runs a broker and `quire demo` gives a short tour. Most other commands are\n" +
			"clients of a running broker.",
		Example: "  quire demo\n" +
			"  quire serve --data ./quire-data\n" +
			"  quire topic create orders\n" +
			"  echo hello | quire produce orders\n" +
			"  quire consume orders",
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	flags := root.PersistentFlags()
	flags.StringVar(&a.addr, "addr", defaultAddr,
		"broker address as HOST:PORT, or @FILE to read its URL from a file; overrides QUIRE_ADDR")
	if addr := a.getenv("QUIRE_ADDR", ""); addr != "" {
		a.addr, a.fromEnvironment = addr, addr // not the flag's default, which help would print: it may contain a token
	}
	flags.BoolVar(&a.json, "json", false, "print one JSON object per line")
	flags.DurationVar(&a.timeout, "timeout", 30*time.Second,
		"how long to wait for a response from the broker; for --follow and watches, applies only at startup")
	root.AddGroup(
		&cobra.Group{ID: groupBroker, Title: "Broker and cluster:"},
		&cobra.Group{ID: groupData, Title: "Topics and records:"},
	)
	root.AddCommand(
		a.serveCommand(), a.configCommand(), a.healthCommand(),
		a.clusterCommand(),
		a.consoleCommand(),
		a.backupCommand(), a.bucketCommand(), a.standbyCommand(),
		a.demoCommand(),
		a.doctorCommand(),
		a.benchCommand(),
		a.topicCommand(), a.applyCommand(), a.exportCommand(), a.importCommand(),
		a.withTopicCompletion(a.produceCommand(), cobra.ShellCompDirectiveDefault),
		a.withTopicCompletion(a.consumeCommand(), cobra.ShellCompDirectiveNoFileComp),
		a.cacheCommand(),
		a.counterCommand(),
		a.groupCommand(),
		a.queueCommand(),
		a.commitCommand(),
		a.kafkaTxnCommand(),
		a.allReadersCommand(),
		a.withTopicCompletion(a.whyCommand(), cobra.ShellCompDirectiveNoFileComp),
		a.accessCommand(), a.tenantCommand(),
		a.versionCommand(),
	)
	addCompletion(root)
	addVersionFlag(root)
	root.SetHelpCommand(helpCommand())
	for _, cmd := range root.Commands() {
		if cmd.HasSubCommands() {
			cmd.RunE = needsSubcommand
		}
	}
	nameExpectedArgs(root)
	return root
}

// nameExpectedArgs makes cmd and its subcommands report a wrong number of arguments with the names from their usage
// lines. It does not repeat the arguments, which may be secret.
func nameExpectedArgs(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		nameExpectedArgs(sub)
	}
	check := cmd.Args
	_, expected, _ := strings.Cut(cmd.Use, " ")
	if check == nil || expected == "" {
		return
	}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if check(cmd, args) == nil {
			return nil
		}
		noun := "arguments"
		if len(args) == 1 {
			noun = "argument"
		}
		return fmt.Errorf("`%s` expects %s, got %d %s", cmd.CommandPath(), expected, len(args), noun)
	}
}

const (
	defaultAddr = "127.0.0.1:4600"

	groupBroker = "broker"
	groupData   = "data"
)

// run adapts f to cobra's RunE. The first SIGINT or SIGTERM cancels the context passed to f, and a second one
// kills the process.
func (a *app) run(f func(ctx context.Context, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		if a.timeout <= 0 {
			return usage("--timeout must be positive, got %s", a.timeout)
		}
		ctx, stop := interruptible(cmd.Context())
		defer stop()
		return withCode(f(ctx, args))
	}
}

// usage returns an error for an invalid command line.
func usage(format string, args ...any) error {
	return status.New(status.UsageError, format, args...)
}

// Command describes a runnable command by its usage line and summary.
type Command struct{ Usage, Short string }

// Commands returns all runnable, visible commands in the order of the help output.
func Commands() (list []Command) {
	var add func(*cobra.Command)
	add = func(c *cobra.Command) {
		if c.Runnable() && !c.HasSubCommands() {
			list = append(list, Command{strings.TrimSuffix(c.UseLine(), " [flags]"), c.Short})
		}
		for _, sub := range c.Commands() {
			if sub.IsAvailableCommand() {
				add(sub)
			}
		}
	}
	add((&app{}).root())
	return list
}
