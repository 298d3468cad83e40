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
	alone := bench.Flags().Bool("http", false, "same as the http subcommand")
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
		Short: "Measure the HTTP server: single appends, JSON Lines and server-sent events",
		Long: "Start a broker and measure its HTTP server in three phases: append one record per\n" +
			"request on many connections, upload and read back one large JSON Lines body, and follow\n" +
			"a topic with many server-sent event streams.",
		Example: "  quire bench http\n  quire bench http --streams 100 --duration 2s --json",
		Args:    cobra.NoArgs,
	}
	flags := cmd.Flags()
	flags.Var(sizeOf(&s.Payload), "payload", "size of each value in bytes")
	flags.IntVar(&s.Connections, "connections", s.Connections, "number of connections that append one record per request")
	flags.DurationVar(&s.Duration, "duration", s.Duration, "duration of the append phase and of the event phase")
	flags.IntVar(&s.Records, "records", s.Records, "number of records in the JSON Lines body")
	flags.IntVar(&s.Streams, "streams", s.Streams, "number of event streams that follow the topic")
	flags.IntVar(&s.Rate, "rate", s.Rate, "records per second written during the event phase")
	flags.StringVar(&dir, "dir", "", "parent of the temporary directory (default: the system's temporary directory)")
	cmd.RunE = a.run(func(ctx context.Context, _ []string) error {
		program, err := os.Executable()
		if err != nil {
			return status.New(status.Internal, "locate the quire executable to start a broker: %w", err)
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
			{"one record per request", fmt.Sprintf("%.0f per second, p50 %s, p99 %s", r.Appends, ms(r.AppendTimes.P50), ms(r.AppendTimes.P99))},
			{"JSON Lines upload", fmt.Sprintf("%.0f records per second", r.RecordsIn)},
			{"JSON Lines download", fmt.Sprintf("%.0f records per second", r.RecordsOut)},
			{"events", fmt.Sprintf("%d to %d streams, p50 %s, p99 %s", r.Events, r.Streams, ms(r.EventTimes.P50), ms(r.EventTimes.P99))},
			{"broker CPU", fmt.Sprintf("%.1f us per append, %.1f per line uploaded, %.1f per line downloaded, %.1f per event", r.CPU.Append, r.CPU.In, r.CPU.Out, r.CPU.Event)},
			{"memory per stream", fmt.Sprintf("%.1f KiB", r.BytesOfStream/1024)},
		})
	})
	return cmd
}
