package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"
)

const usage = `Usage: tools/simulate [--from N] [--seeds M] [OPTION...]

Runs whole brokers and their clients under simulated faults, and prints the command that replays each failure.
The exit status is 0 if all runs pass, 1 after a violation, panic or hang, and 2 if the runs could not be completed.

  --from N            the first seed (default 1)
  --seeds M           the number of seeds (default 1)
  --scripts [REGEXP]  run the scripted tests under each seed, instead of random faults
  --generations N     the length of the aging script (default 20)
  --replay            run everything twice, and fail if the two runs differ
  --trace             print faults, client errors and the brokers' logs
  --verbose           print the plan and the statistics of each run
  --pairs             list the pairs of features that no seed has combined
  --fail-fast         stop at the first failure
  --jobs N            the number of simultaneous runs (default: one for each core)
  --timeout DURATION  the real time after which a run counts as hung (default 5m)

Building:
  --build FILE        keep the program in FILE; nothing runs without --from, --seeds or --scripts
  --binary FILE       run a program that --build has kept
  --overlay FILE      replace source files, as with go build -overlay

Reducing a failure (a LIST has commas, or is "none"):
  --faults LIST       replace the seed's faults
  --operations LIST   replace the seed's operations
  --workloads LIST    replace the seed's workloads
  --mix LIST          replace the traits of the workload mix, and add that workload
  --sequel NAME       replace the lasting fault or the maintenance that follows the storm
  --with LIST         give the workload mix these traits, beside those that it draws
  --without LIST      leave out these faults, operations, workloads, traits and sequels
  --nodes N           replace the seed's number of nodes
  --storm DURATION    how long faults overlap
  --skew DURATION     the largest step of a clock
`

// reductionFlags are passed on to the simulation, which validates them.
var reductionFlags = []string{"faults", "operations", "workloads", "mix", "sequel", "with", "without", "nodes", "storm", "skew"}

// options is the parsed command line; see usage.
type options struct {
	from, seeds                      uint64
	scripts                          *regexp.Regexp // nil for random faults
	replay, trace, verbose, failFast bool
	pairs                            bool
	jobs                             int
	timeout                          time.Duration
	build, binary, overlay           string
	buildOnly                        bool
	generations                      int
	reduction                        []string
}

func parseOptions(args []string) (options, error) {
	var o options
	flags := o.flagSet()
	if err := flags.Parse(withScriptPattern(args)); err != nil {
		return o, err
	}
	if flags.NArg() > 0 {
		return o, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	o.buildOnly = o.build != ""
	flags.Visit(func(f *flag.Flag) {
		if f.Name == "from" || f.Name == "seeds" || f.Name == "scripts" {
			o.buildOnly = false
		}
		if slices.Contains(reductionFlags, f.Name) {
			o.reduction = append(o.reduction, "--"+f.Name, f.Value.String())
		}
	})
	return o, o.validate()
}

func (o *options) flagSet() *flag.FlagSet {
	flags := flag.NewFlagSet("simulate", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.Uint64Var(&o.from, "from", 1, "")
	flags.Uint64Var(&o.seeds, "seeds", 1, "")
	flags.Func("scripts", "", func(pattern string) (err error) {
		o.scripts, err = regexp.Compile(pattern)
		return err
	})
	flags.BoolVar(&o.replay, "replay", false, "")
	flags.BoolVar(&o.trace, "trace", false, "")
	flags.BoolVar(&o.verbose, "verbose", false, "")
	flags.BoolVar(&o.pairs, "pairs", false, "")
	flags.BoolVar(&o.failFast, "fail-fast", false, "")
	flags.IntVar(&o.jobs, "jobs", runtime.GOMAXPROCS(0), "")
	flags.IntVar(&o.generations, "generations", 0, "")
	flags.DurationVar(&o.timeout, "timeout", 5*time.Minute, "")
	flags.StringVar(&o.build, "build", "", "")
	flags.StringVar(&o.binary, "binary", "", "")
	flags.StringVar(&o.overlay, "overlay", "", "")
	for _, name := range reductionFlags {
		flags.String(name, "", "")
	}
	return flags
}

// withScriptPattern gives a bare --scripts the empty pattern, because package flag has no optional values.
func withScriptPattern(args []string) []string {
	args = slices.Clone(args)
	for i, arg := range args {
		if (arg == "--scripts" || arg == "-scripts") && (i+1 == len(args) || strings.HasPrefix(args[i+1], "-")) {
			args[i] += "="
		}
	}
	return args
}

func (o *options) validate() error {
	switch {
	case o.seeds == 0:
		return errors.New("--seeds must be positive, got 0")
	case o.seeds-1 > math.MaxUint64-o.from:
		return fmt.Errorf("the last seed must fit in 64 bits, got --from %d --seeds %d", o.from, o.seeds)
	case o.jobs < 1:
		return fmt.Errorf("--jobs must be positive, got %d", o.jobs)
	case o.generations != 0 && (o.generations < 10 || o.scripts == nil):
		return fmt.Errorf("--generations needs --scripts and a number of at least 10, got %d", o.generations)
	case o.timeout <= 0:
		return fmt.Errorf("--timeout must be positive, got %v", o.timeout)
	case o.binary != "" && (o.build != "" || o.overlay != ""):
		return errors.New("--binary skips the build, so it cannot be combined with --build or --overlay")
	case o.scripts != nil && o.pairs:
		return errors.New("--pairs applies only to random faults, not to --scripts")
	case o.scripts != nil && len(o.reduction) > 0:
		return fmt.Errorf("%s applies only to random faults, not to --scripts", o.reduction[0])
	}
	return nil
}

// replayCommand returns the shell command that repeats one run with a trace.
func (o *options) replayCommand(j job) string {
	words := []string{"tools/simulate", "--from", fmt.Sprint(j.seed), "--seeds", "1"}
	if j.test != seedTest {
		words = append(words, "--scripts", "^"+j.test+"$")
	}
	if o.generations != 0 {
		words = append(words, "--generations", fmt.Sprint(o.generations), "--timeout", o.timeout.String())
	}
	if o.overlay != "" {
		words = append(words, "--overlay", o.overlay)
	}
	if o.replay {
		words = append(words, "--replay")
	}
	words = append(words, o.reduction...)
	for i, word := range words {
		if !plainWord.MatchString(word) {
			words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ") + " --trace"
}

// plainWord matches the words that need no quotes in a shell.
var plainWord = regexp.MustCompile(`^[\w/.,-]+$`)
