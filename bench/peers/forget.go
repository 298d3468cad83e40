package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

const (
	// forgetCommand is the name of the subcommand that measures compaction and erasure.
	forgetCommand = "forget"
	// forgetMemoryMiB is Quire's memory budget in that subcommand.
	forgetMemoryMiB = 256
)

// forgetRun holds the state of the forget subcommand.
type forgetRun struct {
	targetRun
	apache apacheInstallation
	// updates is the length of the logs of settle and pass, and logRecords that of all others.
	updates, logRecords int
	passes, warmPasses  int
	erasedKeys          int
	// rate is the number of records per second of all steady producers together.
	rate    int
	timeout time.Duration

	events   *eventSeries
	progress io.Writer
}

// forgetShape is one benchmark of the forget subcommand. It gets a new broker for each Quire binary.
type forgetShape struct {
	name    string
	measure func(*forgetRun, context.Context, deployments) ([]targetRow, error)
}

// Name returns the name by which the -only flag selects this benchmark.
func (s forgetShape) Name() string { return s.name }

func forgetShapes() []forgetShape {
	return []forgetShape{
		{"settle", (*forgetRun).settledSize},
		{"pass", (*forgetRun).passBesideKafka},
		{"p99/compaction", (*forgetRun).latencyDuringCompaction},
		{"p99/erasure", (*forgetRun).latencyDuringErasure},
		{"erase", (*forgetRun).manyKeysBesideOne},
	}
}

// runForget implements the forget subcommand. A missed target is reported in the table and is not an error.
func runForget(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	f := forgetRun{targetRun: targetRun{settings: settings{alternations: 3, duration: 2 * time.Second}}, progress: stderr}
	flags := f.newFlags(forgetCommand, stderr)
	f.apache.addFlags(flags)
	flags.IntVar(&f.keys, "keys", eventKeys, "number of keys")
	flags.IntVar(&f.updates, "updates", 10_000_000, "number of records in the shapes settle and pass")
	flags.IntVar(&f.logRecords, "records", 1_000_000, "number of records in the shapes p99 and erase, and in a warm-up pass")
	flags.IntVar(&f.passes, "passes", 2, "number of rounds in the shape pass")
	flags.IntVar(&f.warmPasses, "warm-passes", 4, "number of passes that warm Kafka's JVM")
	flags.IntVar(&f.erasedKeys, "erase-keys", 1000, "number of keys to erase")
	flags.IntVar(&f.rate, "rate", 2000, "records per second of the producers in the shapes p99")
	flags.DurationVar(&f.timeout, "timeout", 10*time.Minute, "time after which a shape fails")
	return runChosen(&f.settings, flags, args, forgetShapes(), stdout, func(chosen []forgetShape) (err error) {
		if err := f.validateSizes(); err != nil {
			return err
		}
		if f.events, err = loadEvents(); err != nil {
			return err
		}
		if err := f.locateServers(ctx, nil, stdout); err != nil {
			return err
		}
		var rows []targetRow
		var failures error
		for i := 0; i < len(chosen) && ctx.Err() == nil; i++ {
			more, err := f.runShape(ctx, chosen[i])
			if rows = append(rows, more...); err != nil {
				failures = errors.Join(failures, fmt.Errorf("%s: %w", chosen[i].name, err))
			}
		}
		return errors.Join(f.print(stdout, rows), failures, ctx.Err())
	})
}

func (f *forgetRun) validateSizes() error {
	switch {
	case min(f.passes, f.warmPasses, f.erasedKeys, f.rate) < 1 || f.timeout <= 0:
		return errors.New("-passes, -warm-passes, -erase-keys, -rate and -timeout must be positive")
	case f.keys <= f.erasedKeys || f.keys > eventKeys:
		return fmt.Errorf("-keys must be above -erase-keys (%d) and at most %d, got %d", f.erasedKeys, eventKeys, f.keys)
	case min(f.updates, f.logRecords) < 2*f.keys:
		return fmt.Errorf("-updates and -records must be at least twice -keys (%d)", f.keys)
	}
	return nil
}

func (f *forgetRun) runShape(ctx context.Context, s forgetShape) ([]targetRow, error) {
	var brokers deployments
	defer func(start time.Time) {
		brokers.stop()
		f.logf("%s took %.0f s", s.name, time.Since(start).Seconds())
	}(time.Now())
	ctx, cancel := context.WithTimeout(ctx, f.timeout)
	defer cancel()
	for i, program := range f.quires {
		d, err := startQuire(ctx, program, f.dir, binaryLabel(i), 1, brokerOptions{kafka: true, memory: fmt.Sprint(forgetMemoryMiB, "MiB")})
		if brokers = append(brokers, d); err != nil {
			return nil, err
		}
	}
	return s.measure(f, ctx, brokers)
}

func (f *forgetRun) logf(format string, args ...any) {
	fmt.Fprintf(f.progress, "peers: "+format+"\n", args...)
}

func atMost(name, unit string, ratio float64) shape {
	return shape{name: name, unit: unit, target: target{ratio: ratio, atMost: true}}
}

// sleep waits for d, or until ctx is done.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err()
}
