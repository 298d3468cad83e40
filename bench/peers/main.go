// Command peers benchmarks Quire against NATS JetStream, Redis and RabbitMQ. Both systems in a comparison get
// the same records, keys and workload on the same machine, in alternating runs (A B A B). The command builds
// nats-server and this checkout of Quire. redis-server must be installed; the RabbitMQ comparisons are skipped
// if rabbitmq-server is not. It prints a table of ratios and can write the full results as JSON.
//
//	go run . -alternations 5 -duration 5s
//	go run . -only cache,counter
//
// The load comes from `quire bench` for Quire and from a child process of this program for a peer. Both use the
// same code to generate, count and verify records. A lost record aborts the comparison.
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
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	if isJob(args) {
		return runJob(ctx, args[0], args[1], stdout)
	}
	var s settings
	flags := flag.NewFlagSet("peers", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.IntVar(&s.alternations, "alternations", 5, "number of runs per system, alternating between systems")
	flags.DurationVar(&s.duration, "duration", 5*time.Second, "how long each run writes")
	flags.Uint64Var(&s.records, "records", 0, "number of records per run; overrides -duration")
	flags.IntVar(&s.nodes, "nodes", 1, "number of brokers per system; more than one forms a cluster with that many replicas")
	flags.StringVar(&s.only, "only", "", "run only comparisons whose name contains one of these strings, separated by commas")
	flags.StringVar(&s.dir, "dir", "", "parent of the temporary directory (default: the system's temporary directory)")
	flags.StringVar(&s.out, "out", "", "file for the JSON result; the docs use ../results/peers-jetstream.json")
	flags.BoolVar(&s.list, "list", false, "print the names of the comparisons")
	if err := flags.Parse(args); err != nil {
		return err
	}
	chosen := choose(comparisons(), s.only)
	if s.list {
		for _, c := range chosen {
			fmt.Fprintln(stdout, c.Name())
		}
		return nil
	}
	if rabbitVersion() == "" {
		all := len(chosen)
		chosen = slices.DeleteFunc(chosen, func(c comparison) bool { return c.Peer.system() == rabbitCommand })
		if left := all - len(chosen); left > 0 {
			fmt.Fprintf(stderr, "peers: skipping %d comparisons that require %s (available as a Debian package)\n", left, rabbitServer)
		}
	}
	if s.alternations < 1 || s.nodes < 1 || len(chosen) == 0 {
		return fmt.Errorf("nothing to compare")
	}
	return compareAll(ctx, s, chosen, stdout, stderr)
}

// compareAll builds the systems, runs the comparisons and reports the results.
func compareAll(ctx context.Context, s settings, chosen []comparison, stdout, stderr io.Writer) error {
	dir, err := os.MkdirTemp(s.dir, "quire-peers-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	fmt.Fprintln(stderr, "peers: building")
	systems, err := build(ctx, dir, chosen)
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

// choose returns the comparisons whose name contains any of the comma-separated words in only.
func choose(all []comparison, only string) (chosen []comparison) {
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

// self returns the absolute path of this executable.
func self() (string, error) {
	path, err := os.Executable()
	if err != nil {
		return "", err
	}
	return filepath.Abs(path)
}
