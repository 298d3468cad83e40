package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/cli/bench"
)

// targetsCommand is the name of the subcommand that checks Quire's performance against target ratios.
const targetsCommand = "targets"

// targetRun holds the state of the targets subcommand. Every benchmark gets new servers, so that it does not
// pay for the compaction or garbage of an earlier one.
type targetRun struct {
	settings
	keys    int
	readers int
	// writes is how many times the memory benchmark writes each key. A single pass would not fill the broker's
	// caches.
	writes int
	// idleTime is the time between the end of the load and the measurement of memory.
	idleTime time.Duration
	// killAfter is how long a producer runs before its leader is killed.
	killAfter time.Duration
	// quires holds the paths of the binaries under test.
	quires []string
	// notes are printed below the table.
	notes []string
}

// newFlags returns the flags that the subcommands share.
func (t *targetRun) newFlags(subcommand string, stderr io.Writer) *flag.FlagSet {
	flags := t.settings.newFlags("peers "+subcommand, stderr)
	flags.Func("quire", "Quire binary to measure; repeat it to alternate between binaries (default: build this checkout)",
		func(path string) error {
			t.quires = append(t.quires, path)
			return nil
		})
	return flags
}

// runTargets implements the targets subcommand. A missed target is reported in the table and is not an error.
func runTargets(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	t := targetRun{settings: settings{alternations: 3, duration: 1500 * time.Millisecond}}
	flags := t.newFlags(targetsCommand, stderr)
	flags.StringVar(&t.redis, "redis", redisServer, "Redis server binary")
	flags.IntVar(&t.keys, "keys", 100_000, "number of keys")
	flags.IntVar(&t.readers, "readers", 1000, "number of readers in the shape blocked-readers")
	flags.IntVar(&t.writes, "writes", 5, "number of writes per key in the shape memory")
	flags.DurationVar(&t.idleTime, "idle", 10*time.Second, "time between the load and the measurement in the shape memory")
	flags.DurationVar(&t.killAfter, "kill-after", 5500*time.Millisecond, "time for which a producer runs before the kill in the shape kafka/failover")
	return runChosen(&t.settings, flags, args, shapes(), stdout, func(chosen []shape) error {
		if t.keys < 1 || t.readers < 1 || t.writes < 1 {
			return errors.New("-keys, -readers and -writes must be positive")
		}
		if err := t.locateServers(ctx, chosen, stdout); err != nil {
			return err
		}
		return t.measureAll(ctx, chosen, stdout, stderr)
	})
}

// locateServers builds Quire unless binaries were named, and prints the machine and the servers' versions.
func (t *targetRun) locateServers(ctx context.Context, chosen []shape, out io.Writer) error {
	if len(t.quires) == 0 {
		program, err := buildQuire(ctx, t.dir)
		if err != nil {
			return err
		}
		t.quires = []string{program}
	}
	m := bench.MachineOf(t.dir)
	fmt.Fprintf(out, "%d cores, %s %s, %s; %d keys, %d alternations of %s\n",
		m.Cores, m.OS, m.Kernel, m.Filesystem, t.keys, t.alternations, t.duration)
	for i, program := range t.quires {
		version, err := quireVersion(ctx, program)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "%s: %s, version %s\n", binaryLabel(i), program, version)
	}
	if slices.ContainsFunc(chosen, func(s shape) bool { return s.needsRedis }) {
		version, err := redisVersion(ctx, t.redis)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "Redis: %s, version %s\n", t.redis, version)
	}
	fmt.Fprintln(out)
	return nil
}

// measureAll runs the benchmarks and prints the table of results. A failed benchmark gets no row and does not
// stop the others.
func (t *targetRun) measureAll(ctx context.Context, chosen []shape, stdout, stderr io.Writer) error {
	// Like redis-benchmark, the load generator uses one thread. Idle threads of the Go scheduler would spin on the
	// cores that the servers need.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var rows []targetRow
	var failures error
	for _, s := range chosen {
		if ctx.Err() != nil {
			break
		}
		fmt.Fprintln(stderr, "peers:", s.name)
		results, err := s.measure(t, ctx, s.workload)
		if err != nil {
			failures = errors.Join(failures, fmt.Errorf("%s: %w", s.name, err))
			continue
		}
		for i, r := range results {
			rows = append(rows, targetRow{s, binaryLabel(i), r})
		}
	}
	return errors.Join(t.print(stdout, rows), failures, ctx.Err())
}

// print prints the table of results and the notes.
func (t *targetRun) print(out io.Writer, rows []targetRow) error {
	err := printTargets(out, rows)
	for _, note := range t.notes {
		fmt.Fprintf(out, "\n%s\n", note)
	}
	return err
}

// alternate measures each of n systems once per round, and returns the values indexed by system and round. Odd
// rounds run in reverse order, so that a drift in the machine's speed does not favour one system.
func alternate[T any](rounds, n int, measure func(subject int) (T, error)) ([][]T, error) {
	values := make([][]T, n)
	for round := range rounds {
		for i := range n {
			if round%2 == 1 {
				i = n - 1 - i
			}
			v, err := measure(i)
			if err != nil {
				return nil, err
			}
			values[i] = append(values[i], v)
		}
	}
	return values, nil
}

// followerShare compares the throughput through a cluster's slowest follower with that through its leader.
func (t *targetRun) followerShare(ctx context.Context, w workload) (results []pairedRuns, err error) {
	const nodes = 3
	clusters, err := t.deploy(ctx, w, nodes, false)
	if err != nil {
		return nil, err
	}
	defer clusters.stop()
	leaders := make([]leadership, len(clusters))
	for i, c := range clusters {
		if leaders[i], err = c.leaderOf(ctx, w.topic()); err != nil {
			return nil, err
		}
	}
	rates, err := alternate(t.alternations, nodes*len(clusters), func(i int) (float64, error) {
		c := clusters[i/nodes]
		s, err := t.sample(ctx, w, c[i%nodes])
		if err != nil {
			return 0, err
		}
		return s.perSecond(), c.checkLeader(ctx, w.topic(), leaders[i/nodes])
	})
	if err != nil {
		return nil, err
	}
	for i, l := range leaders {
		results = append(results, slowestFollower(rates[i*nodes:][:nodes], l.node))
	}
	return results, nil
}

// rateBesideRedis compares the throughput of a single broker with that of Redis.
func (t *targetRun) rateBesideRedis(ctx context.Context, w workload) ([]pairedRuns, error) {
	servers, err := t.deploy(ctx, w, 1, true)
	if err != nil {
		return nil, err
	}
	defer servers.stop()
	rates, err := alternate(t.alternations, len(servers), func(i int) (float64, error) {
		s, err := t.sample(ctx, w, servers[i][0])
		return s.perSecond(), err
	})
	if err != nil {
		return nil, err
	}
	return pairWithLast(rates), nil
}

// memoryBesideRedis compares the resident memory of a single broker with that of Redis. Every round starts new
// servers. They are loaded one after another, and their idle times overlap.
func (t *targetRun) memoryBesideRedis(ctx context.Context, w workload) ([]pairedRuns, error) {
	mebibytes := make([][]float64, len(t.quires)+1)
	for range t.alternations {
		servers, err := t.startServers(ctx, 1, true)
		if err != nil {
			return nil, err
		}
		var idle errgroup.Group
		for i, d := range servers {
			for pass := 0; pass < t.writes && err == nil; pass++ {
				err = d.prepare(ctx, w, t.keys)
			}
			if err != nil {
				break
			}
			idle.Go(func() error {
				select {
				case <-time.After(t.idleTime):
				case <-ctx.Done():
					return ctx.Err()
				}
				_, resident, err := processUsage(d[0].pid)
				mebibytes[i] = append(mebibytes[i], float64(resident)/(1<<20))
				return err
			})
		}
		err = errors.Join(err, idle.Wait())
		servers.stop()
		if err != nil {
			return nil, err
		}
	}
	return pairWithLast(mebibytes), nil
}

// blockedReaderCost compares a broker's CPU time per operation with and without readers blocked on other streams.
func (t *targetRun) blockedReaderCost(ctx context.Context, w workload) (results []pairedRuns, err error) {
	brokers, err := t.deploy(ctx, w, 1, false)
	if err != nil {
		return nil, err
	}
	defer brokers.stop()
	costs, err := alternate(t.alternations, 2*len(brokers), func(i int) (float64, error) {
		n := brokers[i/2][0]
		var s sample
		measure := func() (err error) {
			s, err = t.sample(ctx, w, n)
			return err
		}
		var err error
		if i%2 == 0 {
			err = withBlockedReaders(ctx, n, t.readers, measure)
		} else {
			err = measure()
		}
		return s.cpuMicrosPerOp(), err
	})
	if err != nil {
		return nil, err
	}
	return pairNeighbours(costs), nil
}
