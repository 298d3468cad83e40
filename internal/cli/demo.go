package cli

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/internal/cli/demo"
	"github.com/quirelog/quire/status"
)

func (a *app) demoCommand() *cobra.Command {
	var dir string
	var live bool
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Run a short tour of Quire on real data",
		Long: "Start a broker, load 38,094 earthquake records from 2016, and verify them as a stream, a\n" +
			"cache, counters, a queue and a consumer group. Then kill the broker during a load and\n" +
			"check that no acknowledged record is lost, and during transactions and check that each\n" +
			"record is counted exactly once. The demo uses free ports and a temporary directory,\n" +
			"which it removes afterwards.\n\n" +
			"With --console, run a cluster of three nodes with a live workload until an interrupt, and\n" +
			"print the address of its web console.",
		Example: "  quire demo\n  quire demo --console\n  quire demo --data ./demo-data",
		GroupID: groupBroker,
		Args:    cobra.NoArgs,
		RunE: a.run(func(ctx context.Context, _ []string) error {
			return a.demo(ctx, dir, live)
		}),
	}
	cmd.Flags().StringVar(&dir, "data", "", "keep the data in this directory, which must be empty or not exist")
	cmd.Flags().BoolVar(&live, "console", false, "keep a live workload running, to explore in the web console")
	return cmd
}

func (a *app) demo(ctx context.Context, dir string, live bool) error {
	program, err := os.Executable()
	if err != nil {
		return status.New(status.Internal, "locate the quire executable to start a broker: %w", err)
	}
	opts := demo.Options{
		Dir:     dir,
		Program: []string{program, "serve"},
		Env:     withoutSettings(a.environ),
		OnStep:  a.printStep,
		Meter: func(label string, total int64) demo.Meter {
			return a.meter(label, total, plainCount)
		},
	}
	if !live {
		return demo.Run(ctx, opts)
	}
	var stderr sync.Mutex
	return demo.RunLive(ctx, demo.LiveOptions{Options: opts, OnProblem: func(err error) {
		stderr.Lock()
		defer stderr.Unlock()
		fmt.Fprintf(a.stderr, "quire: %v; the demo continues\n", err)
	}})
}

// printStep prints one step of the demo.
func (a *app) printStep(s demo.Step) error {
	if a.json {
		out := map[string]any{"step": s.Name}
		for key, value := range s.Facts {
			out[key] = value
		}
		return a.printJSON(out)
	}
	_, err := fmt.Fprintln(a.stdout, s.Text())
	return err
}

// withoutSettings returns environ without the QUIRE_ variables, so that a child broker does not inherit
// settings meant for another one.
func withoutSettings(environ []string) (rest []string) {
	for _, pair := range environ {
		if !strings.HasPrefix(pair, envPrefix) {
			rest = append(rest, pair)
		}
	}
	return rest
}
