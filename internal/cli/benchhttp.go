package cli

import (
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/internal/cli/bench"
	"github.com/quirelog/quire/status"
)

// addBenchHTTP adds the subcommand `bench http` and its alias `bench --http`.
func (a *app) addBenchHTTP(bench *cobra.Command) {
	cmd := a.benchHTTPCommand()
	bench.AddCommand(cmd)
	alone := bench.Flags().Bool("http", false, "the same as the command http")
	bench.RunE = func(_ *cobra.Command, args []string) error {
		if !*alone || len(args) > 0 {
			return needsSubcommand(bench, args)
		}
		return cmd.RunE(cmd, nil)
	}
}

func (a *app) benchHTTPCommand() *cobra.Command {
	s := bench.HTTPDefaults()
	var dir string
	cmd := &cobra.Command{
		Use:   "http",
		Short: "Measure the HTTP server: single appends, lines of JSON, and events",
		Long: "Measure the HTTP server of a broker that runs for this. One record a request is\n" +
			"appended on many connections, one body of many records is written and read back, and\n" +
			"many streams of events follow a topic.",
		Example: "  quire bench http\n  quire bench http --streams 100 --duration 2s --json",
		Args:    cobra.NoArgs,
	}
	flags := cmd.Flags()
	flags.Var(sizeOf(&s.Payload), "payload", "size of each value")
	flags.IntVar(&s.Connections, "connections", s.Connections, "connections that append one record a request")
	flags.DurationVar(&s.Duration, "duration", s.Duration, "how long to append, and then how long to follow")
	flags.IntVar(&s.Records, "records", s.Records, "records of the body that is written and read back")
	flags.IntVar(&s.Streams, "streams", s.Streams, "streams that follow a topic")
	flags.IntVar(&s.Rate, "rate", s.Rate, "records a second that they follow")
	flags.StringVar(&dir, "dir", "", "where to make the temporary directory (default the system's)")
	cmd.RunE = a.run(func(ctx context.Context, _ []string) error {
		program, err := os.Executable()
		if err != nil {
			return status.New(status.Internal, "cannot find the program to start as a broker: %w", err)
		}
		r, err := bench.HTTP(ctx, s, bench.Options{Program: []string{program, "serve"}, Env: withoutSettings(a.environ), Dir: dir, Tell: a.printBenchProgress})
		if err != nil {
			return err
		}
		if a.json {
			return a.printJSON(r)
		}
		ms := func(us float64) string { return fmt.Sprintf("%.1f ms", us/1000) }
		return a.table("BENCH http", [][]string{
			{"one record a request", fmt.Sprintf("%.0f a second, p50 %s, p99 %s", r.Appends, ms(r.AppendTimes.P50), ms(r.AppendTimes.P99))},
			{"lines of JSON in", fmt.Sprintf("%.0f records a second", r.RecordsIn)},
			{"lines of JSON out", fmt.Sprintf("%.0f records a second", r.RecordsOut)},
			{"events", fmt.Sprintf("%d to %d streams, p50 %s, p99 %s", r.Events, r.Streams, ms(r.EventTimes.P50), ms(r.EventTimes.P99))},
			{"broker CPU", fmt.Sprintf("%.1f us an append, %.1f a line in, %.1f a line out, %.1f an event", r.CPU.Append, r.CPU.In, r.CPU.Out, r.CPU.Event)},
			{"memory of a stream", fmt.Sprintf("%.1f KiB", r.BytesOfStream/1024)},
		})
	})
	return cmd
}
