package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/cli/delay"
)

// maxNodes is JetStream's limit on the replicas of a stream.
const maxNodes = 5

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

// newFlags returns the flags that all commands share. The current alternations and duration are their defaults.
func (s *settings) newFlags(command string, stderr io.Writer) *flag.FlagSet {
	s.nodes = 1
	flags := flag.NewFlagSet(command, flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.IntVar(&s.alternations, "alternations", s.alternations, "number of rounds; each round runs every system once")
	flags.DurationVar(&s.duration, "duration", s.duration, "length of each run")
	flags.StringVar(&s.only, "only", "", "run only shapes whose name contains one of these strings, separated by commas")
	flags.StringVar(&s.dir, "dir", "", "parent of the temporary directory (default: the system's temporary directory)")
	flags.BoolVar(&s.list, "list", false, "print the names of the shapes")
	return flags
}

// addClusterFlags adds the flags of the commands that let the user choose a cluster.
func (s *settings) addClusterFlags(flags *flag.FlagSet) {
	flags.IntVar(&s.nodes, "nodes", s.nodes, "number of brokers per system; more than one forms a cluster with that many replicas")
	flags.DurationVar(&s.networkDelay, "network-delay", 0, "round-trip time to add between servers, and between clients and servers")
}

func (s *settings) validate() error {
	switch {
	case s.alternations < 1 || s.duration <= 0:
		return errors.New("-alternations and -duration must be positive")
	case s.nodes < 1 || s.nodes > maxNodes:
		return fmt.Errorf("-nodes must be between 1 and %d, got %d", maxNodes, s.nodes)
	}
	return delay.Check("-network-delay", s.networkDelay)
}

// runChosen parses args, and either lists the benchmarks that they select or passes them to measure. During that call, s.dir is a
// temporary directory.
func runChosen[T named](s *settings, flags *flag.FlagSet, args []string, all []T, stdout io.Writer, measure func([]T) error) (err error) {
	if err := flags.Parse(args); err != nil {
		return err
	}
	if err := s.validate(); err != nil {
		return err
	}
	chosen := choose(all, s.only)
	switch {
	case flags.NArg() > 0:
		return fmt.Errorf("unexpected argument %q; select shapes with -only", flags.Arg(0))
	case len(chosen) == 0:
		return fmt.Errorf("no shape matches %q; -list prints their names", s.only)
	case s.list:
		for _, c := range chosen {
			fmt.Fprintln(stdout, c.Name())
		}
		return nil
	}
	if s.dir, err = os.MkdirTemp(s.dir, "quire-peers-"); err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	return measure(chosen)
}

// named is a benchmark that the -only flag can select by name.
type named interface{ Name() string }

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
