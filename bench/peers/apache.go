package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/cli/delay"
)

const (
	// apacheCommand is the name of the subcommand that compares Quire with Apache Kafka.
	apacheCommand = "kafka"
	// memoryBesideApache is Quire's memory budget in that comparison. It equals Kafka's heap.
	memoryBesideApache = "1GiB"
)

// apacheRun holds the state of the kafka subcommand. All shapes share the brokers, because warming a JVM takes minutes.
type apacheRun struct {
	targetRun
	apache apacheInstallation
	// warmUpLimit limits the warm-up of each shape.
	warmUpLimit time.Duration
	pause       bool

	events   *eventSeries
	network  *delay.Network
	progress io.Writer
}

// runApache implements the kafka subcommand. A missed target is reported in the table and is not an error.
func runApache(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) error {
	a := apacheRun{targetRun: targetRun{settings: settings{alternations: 5, duration: 2 * time.Second}, keys: eventKeys}, progress: stderr}
	flags := a.newFlags(apacheCommand, stderr)
	a.addClusterFlags(flags)
	a.apache.addFlags(flags)
	flags.DurationVar(&a.warmUpLimit, "warm-up", 5*time.Minute, "longest warm-up of Kafka for each shape")
	flags.BoolVar(&a.pause, "pause", false, "wait for a line of input between the warm-up and the start of Quire")
	return runChosen(&a.settings, flags, args, eventShapes(), stdout, func(chosen []eventShape) (err error) {
		if a.warmUpLimit <= 0 {
			return errors.New("-warm-up must be positive")
		}
		if a.events, err = loadEvents(); err != nil {
			return err
		}
		a.network = delay.NewNetwork(a.networkDelay)
		defer a.network.Close()
		return a.compare(ctx, chosen, stdin, stdout)
	})
}

// compare starts and warms Kafka, starts Quire, and prints the results.
func (a *apacheRun) compare(ctx context.Context, chosen []eventShape, stdin io.Reader, stdout io.Writer) error {
	version, err := a.apache.version(ctx)
	if err != nil {
		return err
	}
	if err := a.locateServers(ctx, nil, io.Discard); err != nil { // fails before the long warm-up
		return err
	}
	kafka, err := a.apache.start(ctx, a.dir, a.nodes, a.network)
	systems := deployments{kafka}
	defer func() { systems.stop() }()
	if err != nil {
		return err
	}
	if err := a.warmKafka(ctx, kafka, chosen); err != nil {
		return err
	}
	if a.pause {
		fmt.Fprintln(a.progress, "peers: press Enter to measure")
		awaitLine(ctx, stdin)
	}
	fmt.Fprintf(stdout, "baseline: Apache Kafka %s; nodes: %d; network delay: %s\n", version, a.nodes, a.networkDelay)
	if err := a.locateServers(ctx, nil, stdout); err != nil {
		return err
	}
	quires, err := a.startQuires(ctx, func(d deployment) (eventResult, error) { return chosen[0].run(ctx, d, a.events, a.duration) })
	if systems = slices.Concat(quires, systems); err != nil {
		return err
	}
	rows, err := a.measureShapes(ctx, systems, chosen)
	return errors.Join(a.print(stdout, rows), err)
}

// startQuires starts a cluster of each binary, and gives it one unmeasured run. The caller must stop them, also after an error.
func (a *apacheRun) startQuires(ctx context.Context, firstRun func(deployment) (eventResult, error)) (started deployments, err error) {
	opts := brokerOptions{delays: delays{network: a.network}, kafka: true, memory: memoryBesideApache}
	for i, program := range a.quires {
		d, err := startQuire(ctx, program, a.dir, binaryLabel(i), a.nodes, opts)
		if started = append(started, d); err == nil {
			err = d.awaitBrokers(ctx)
		}
		if err == nil { // a new broker first grows its journal and its heap
			_, err = firstRun(d)
		}
		if err != nil {
			return started, fmt.Errorf("binary %s: %w", binaryLabel(i), err)
		}
	}
	return started, nil
}

// awaitLine returns after a line, at the end of the input, or when ctx is done.
func awaitLine(ctx context.Context, in io.Reader) {
	ctx, done := context.WithCancel(ctx)
	go func() {
		defer done()
		bufio.NewScanner(in).Scan()
	}()
	<-ctx.Done()
}

// warmKafka warms the JVMs for each shape. It always begins with manyWriters, because a JVM compiles a method after some
// thousands of calls, and batches would need many minutes for that many requests.
func (a *apacheRun) warmKafka(ctx context.Context, kafka deployment, chosen []eventShape) error {
	first, note := manyWriters(), "Kafka's warm-up:"
	for i, s := range append([]eventShape{first}, chosen...) {
		if i > 0 && s.Name() == first.Name() {
			continue
		}
		w, err := warm(a.warmUpLimit, func() (eventResult, error) { return a.runShape(ctx, "warm-up of ", s, kafka) })
		if err != nil {
			return err
		}
		note += fmt.Sprintf("\n  %s: %s", s.Name(), w)
	}
	a.notes = append(a.notes, note)
	return nil
}

// runShape runs a shape once and reports the progress.
func (a *apacheRun) runShape(ctx context.Context, prefix string, s eventShape, d deployment) (eventResult, error) {
	return a.withProgress(prefix+s.Name(), d, func() (eventResult, error) { return s.run(ctx, d, a.events, a.duration) })
}

func (a *apacheRun) withProgress(name string, d deployment, run func() (eventResult, error)) (eventResult, error) {
	name, start := name+" on "+d[0].name, time.Now()
	r, err := run()
	if err != nil {
		return r, fmt.Errorf("%s: %w", name, err)
	}
	fmt.Fprintf(a.progress, "peers: %s, %.1f s: %.0f writes/s; CPU per write %.3f µs, per read %.3f µs, %.0f%% compiling\n",
		name, time.Since(start).Seconds(), r.write.perSecond(), r.writeCPU(), r.readCPU(), 100*compilerShare([]eventResult{r}))
	return r, nil
}

// measureShapes alternates between the systems, of which Kafka is the last. A failed shape gets no rows and does not stop
// the others.
func (a *apacheRun) measureShapes(ctx context.Context, systems deployments, chosen []eventShape) (rows []targetRow, failures error) {
	note := "The compilers' share of Kafka's measured CPU time:"
	roundTrips := make([]delay.Total, len(systems))
	for _, s := range chosen {
		runs, err := alternate(a.alternations, len(systems), func(i int) (eventResult, error) {
			before := a.network.RoundTrips()
			defer func() { roundTrips[i] = roundTrips[i].Add(a.network.RoundTrips().Since(before)) }()
			return a.runShape(ctx, "", s, systems[i])
		})
		if err != nil {
			failures = errors.Join(failures, err)
			continue
		}
		var want eventTargets
		if a.network == nil {
			want = s.targets[a.nodes]
		}
		rows = append(rows, s.rows(runs, want)...)
		note += fmt.Sprintf("\n  %s: %.0f%%", s.Name(), 100*compilerShare(runs[len(runs)-1]))
	}
	if a.network != nil {
		note += "\n\nMean achieved round trips:"
		for i, d := range systems {
			note += fmt.Sprintf("\n  %s: %s", d[0].name, roundTrips[i].Mean().Round(10*time.Microsecond))
		}
	}
	a.notes = append(a.notes, note)
	memory, err := peakMemoryRows(systems)
	return append(rows, memory...), errors.Join(failures, err)
}

// peakMemoryRows compares the highest resident memory that any broker of each system has reached.
func peakMemoryRows(systems deployments) ([]targetRow, error) {
	var mebibytes [][]float64
	for _, d := range systems {
		var highest uint64
		for _, n := range d {
			peak, err := peakMemory(n.pid)
			if err != nil {
				return nil, err
			}
			highest = max(highest, peak)
		}
		mebibytes = append(mebibytes, []float64{float64(highest) / (1 << 20)})
	}
	return rowsBesideLast(shape{name: "peak memory", unit: " MiB", target: target{ratio: memoryTarget, atMost: true}}, mebibytes), nil
}
