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
//
// The transactions subcommand measures Kafka's transactions.
//
//	go run . transactions -only commits
//
// The forget subcommand measures the compaction of a partition and the erasure of keys.
//
//	go run . forget -only settle,erase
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
	"syscall"
	"time"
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
	if len(args) > 0 && args[0] == transactionsCommand {
		return runTransactions(ctx, args[1:], stdout, stderr)
	}
	if len(args) > 0 && args[0] == forgetCommand {
		return runForget(ctx, args[1:], stdout, stderr)
	}
	return runComparisons(ctx, args, stdout, stderr)
}

// runComparisons implements the command without a subcommand.
func runComparisons(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	s := settings{alternations: 5, duration: 5 * time.Second}
	flags := s.newFlags("peers", stderr)
	s.addClusterFlags(flags)
	flags.StringVar(&s.quire, "quire", "", "Quire binary to measure (default: build this checkout)")
	flags.Uint64Var(&s.records, "records", 0, "number of records per run; overrides -duration")
	flags.BoolVar(&s.spread, "spread", false, "with -nodes: spread the clients over all nodes instead of connecting them to the leader")
	flags.StringVar(&s.redis, "redis", redisServer, "Redis server binary")
	flags.StringVar(&s.nats, "nats", "", "nats-server binary (default: build the version in go.mod)")
	flags.StringVar(&s.rabbit, "rabbitmq", "", "rabbitmq-server script (default: the installed one)")
	flags.StringVar(&s.out, "out", "", "file for the JSON result; the docs use ../results/peers-jetstream.json")
	return runChosen(&s, flags, args, comparisons(), stdout, func(chosen []comparison) error {
		chosen, err := s.runnable(chosen, stderr)
		if err != nil {
			return err
		}
		if len(chosen) == 0 {
			return errors.New("nothing to compare: -only must match a name from -list that is not skipped")
		}
		return compareAll(ctx, s, chosen, stdout, stderr)
	})
}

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
	fmt.Fprintln(stderr, "peers: building")
	systems, err := build(ctx, s.dir, s, chosen)
	if err != nil {
		return err
	}
	r := newReport(s.dir, s, systems)
	failed := r.compare(ctx, s, chosen, systems, stderr)
	// Print partial results even after a failure.
	if err := r.table(stdout); err != nil || failed != nil || s.out == "" {
		return errors.Join(failed, err)
	}
	return r.write(s.out)
}

// executablePath returns the absolute path of this executable.
func executablePath() (string, error) {
	path, err := os.Executable()
	if err != nil {
		return "", err
	}
	return filepath.Abs(path)
}
