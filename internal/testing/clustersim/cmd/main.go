// Command cmd builds the cluster simulation with an edited Go runtime, and runs each seed or script in a process of its
// own. Start it with tools/simulate.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
)

// errRunsFailed means that the simulation ran and has reported its failures.
var errRunsFailed = errors.New("some runs failed")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := simulate(ctx, os.Args[1:], os.Stdout)
	stop()
	switch {
	case errors.Is(err, flag.ErrHelp):
		fmt.Print(usage)
	case errors.Is(err, errRunsFailed):
		os.Exit(1)
	case err != nil:
		fmt.Fprintln(os.Stderr, "simulate:", err)
		os.Exit(2)
	}
}

func simulate(ctx context.Context, args []string, out io.Writer) error {
	o, err := parseOptions(args)
	if err != nil {
		return fmt.Errorf("%w; see tools/simulate --help", err)
	}
	work, err := os.MkdirTemp("", "simulate")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	binary, err := filepath.Abs(cmp.Or(o.binary, o.build, filepath.Join(work, "clustersim.test")))
	if err != nil {
		return err
	}
	if o.binary == "" {
		if err := build(ctx, binary, o.overlay, work); err != nil || o.buildOnly {
			return err
		}
	}
	r := runner{options: o, program: binary, out: out}
	return r.runAll(ctx)
}
