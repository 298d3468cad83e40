// Command peers benchmarks Quire against NATS JetStream, Redis and RabbitMQ. Both systems in a comparison get
// the same records, keys and workload on the same machine, in alternating runs (A B A B). The command builds
// nats-server and this checkout of Quire. redis-server must be installed; the RabbitMQ comparisons are skipped
// if rabbitmq-server is not. It prints a table of ratios and can write the full results as JSON.
//
//	go run . -alternations 5 -duration 5s
//	go run . -only cache,counter
//	go run . -nodes 3 -spread -network-delay 1.5ms
//
// The load comes from `quire bench` for Quire and from a child process of this program for a peer. Both use the
// same code to generate, count and verify records. A lost record aborts the comparison.
//
// The targets subcommand measures the key and stream shapes that have a target ratio: followers against the leader,
// one broker against Redis, memory, the cost of blocked readers, the effect of slow links and disks, and Kafka clients.
// bench/README.md describes them.
//
//	go run . targets -only cluster/redis -quire ./old -quire ./new
//
// The kafka subcommand runs one Kafka client against Apache Kafka and against Quire.
//
//	go run . kafka -nodes 3 -only batches/default
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/quirelog/quire/internal/cli/delay"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	switch {
	case err == nil || errors.Is(err, flag.ErrHelp):
	default:
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(1)
	}
}

// settings holds the command-line options.
type settings struct {
	alternations int
	duration     time.Duration
	records      uint64
	nodes        int
	only         string
	dir          string
	out          string
	list         bool
	// spread spreads the clients of a cluster over all nodes, instead of connecting them to the leader.
	spread bool
	// networkDelay is the round-trip time added to every connection.
	networkDelay time.Duration
	// quire, nats, redis and rabbit are the paths of the server binaries.
	quire, nats, redis, rabbit string
}

// register defines the flags that the comparisons and the subcommands share.
func (s *settings) register(flags *flag.FlagSet, alternations int, duration time.Duration) {
	flags.IntVar(&s.alternations, "alternations", alternations, "number of rounds; each round runs every system once")
	flags.DurationVar(&s.duration, "duration", duration, "length of each run")
	flags.StringVar(&s.only, "only", "", "run only shapes whose name contains one of these strings, separated by commas")
	flags.StringVar(&s.dir, "dir", "", "parent of the temporary directory (default: the system's temporary directory)")
	flags.BoolVar(&s.list, "list", false, "print the names of the shapes")
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	if isJob(args) {
		return runJob(ctx, args[0], args[1], stdout)
	}
	if len(args) > 0 && args[0] == targetsCommand {
		return runTargets(ctx, args[1:], stdout, stderr)
	}
	if len(args) > 0 && args[0] == apacheCommand {
		return runApache(ctx, args[1:], os.Stdin, stdout, stderr)
	}
	var s settings
	flags := flag.NewFlagSet("peers", flag.ContinueOnError)
	flags.SetOutput(stderr)
	s.register(flags, 5, 5*time.Second)
	flags.StringVar(&s.quire, "quire", "", "Quire binary to measure (default: build this checkout)")
	flags.Uint64Var(&s.records, "records", 0, "number of records per run; overrides -duration")
	flags.IntVar(&s.nodes, "nodes", 1, "number of brokers per system; more than one forms a cluster with that many replicas")
	flags.BoolVar(&s.spread, "spread", false, "with -nodes: spread the clients over all nodes instead of connecting them to the leader")
	flags.DurationVar(&s.networkDelay, "network-delay", 0, "round-trip time to add between servers, and between clients and servers")
	flags.StringVar(&s.redis, "redis", redisServer, "Redis server binary")
	flags.StringVar(&s.nats, "nats", "", "nats-server binary (default: build the version in go.mod)")
	flags.StringVar(&s.rabbit, "rabbitmq", "", "rabbitmq-server script (default: the installed one)")
	flags.StringVar(&s.out, "out", "", "file for the JSON result; the docs use ../results/peers-jetstream.json")
	if err := flags.Parse(args); err != nil {
		return err
	}
	chosen := choose(comparisons(), s.only)
	switch {
	case flags.NArg() > 0:
		return fmt.Errorf("unexpected argument %q; select comparisons with -only", flags.Arg(0))
	case s.list:
		printNames(stdout, chosen)
		return nil
	case s.alternations < 1 || s.duration <= 0:
		return errors.New("-alternations and -duration must be positive")
	case s.nodes < 1 || s.nodes > maxNodes:
		return fmt.Errorf("-nodes must be between 1 and %d, got %d", maxNodes, s.nodes)
	}
	if err := delay.Check("-network-delay", s.networkDelay); err != nil {
		return err
	}
	chosen, err := s.runnable(chosen, stderr)
	if err != nil {
		return err
	}
	if len(chosen) == 0 {
		return errors.New("nothing to compare: -only must match a name from -list that is not skipped")
	}
	return compareAll(ctx, s, chosen, stdout, stderr)
}

// maxNodes is JetStream's limit on the replicas of a stream.
const maxNodes = 5

// runnable returns the comparisons that can run with these settings, and reports why it skips the others.
func (s settings) runnable(chosen []comparison, stderr io.Writer) ([]comparison, error) {
	skip := func(reason string, systems ...string) {
		before := len(chosen)
		chosen = slices.DeleteFunc(chosen, func(c comparison) bool { return slices.Contains(systems, c.Peer.system()) })
		if skipped := before - len(chosen); skipped > 0 {
			fmt.Fprintf(stderr, "peers: skipping %d comparisons: %s\n", skipped, reason)
		}
	}
	if s.nodes > 1 || s.networkDelay > 0 {
		skip("only JetStream runs with -nodes and -network-delay", redisCommand, rabbitCommand, streamCommand)
	}
	if _, _, err := findRabbit(s.rabbit); err != nil {
		if s.rabbit != "" {
			return nil, fmt.Errorf("-rabbitmq: %w", err)
		}
		skip("install "+rabbitServer+" from conda-forge or Debian, or name it with -rabbitmq", rabbitCommand, streamCommand)
	}
	return chosen, nil
}

// compareAll builds the systems, runs the comparisons and reports the results.
func compareAll(ctx context.Context, s settings, chosen []comparison, stdout, stderr io.Writer) error {
	dir, err := os.MkdirTemp(s.dir, "quire-peers-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	fmt.Fprintln(stderr, "peers: building")
	systems, err := build(ctx, dir, s, chosen)
	if err != nil {
		return err
	}
	r := newReport(dir, s, systems)
	failed := r.compare(ctx, s, chosen, systems, stderr)
	// Print partial results even after a failure.
	if err := r.table(stdout); err != nil || failed != nil || s.out == "" {
		return errors.Join(failed, err)
	}
	return r.write(s.out)
}

// named is a benchmark that the -only flag can select by name.
type named interface{ Name() string }

func printNames[T named](out io.Writer, all []T) {
	for _, c := range all {
		fmt.Fprintln(out, c.Name())
	}
}

// choose returns the benchmarks whose name contains any of the comma-separated words of the -only flag.
func choose[T named](all []T, only string) (chosen []T) {
	for _, c := range all {
		for word := range strings.SplitSeq(only, ",") {
			if strings.Contains(c.Name(), word) {
				chosen = append(chosen, c)
				break
			}
		}
	}
	return chosen
}

// executablePath returns the absolute path of this executable.
func executablePath() (string, error) {
	path, err := os.Executable()
	if err != nil {
		return "", err
	}
	return filepath.Abs(path)
}
