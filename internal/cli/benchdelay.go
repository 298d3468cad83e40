package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/internal/cli/bench"
	"github.com/quirelog/quire/internal/cli/delay"
	"github.com/quirelog/quire/internal/server/daemon"
)

// benchBroker returns a hidden command that runs a broker with slow syncs. It is not a setting of `quire serve`, so
// that no flag, variable or configuration file can slow down a production broker.
func (a *app) benchBroker() *cobra.Command {
	cmd := &cobra.Command{Use: "broker", Short: "Run a broker whose syncs are delayed", Hidden: true, Args: cobra.NoArgs}
	addSettingFlags(cmd.Flags())
	syncDelay := cmd.Flags().Duration("sync-delay", 0, "time added to each sync")
	cmd.RunE = a.run(func(ctx context.Context, _ []string) error {
		if err := delay.Check("--sync-delay", *syncDelay); err != nil {
			return err
		}
		return a.serveWith(ctx, cmd.Flags(), func(cfg *daemon.Config) { cfg.Node.FS = bench.SlowDisk(*syncDelay, cfg.Node.Registry) })
	})
	return cmd
}

// delayRows returns the table rows that compare a run's requested delays with the achieved ones.
func delayRows(r *bench.Result) (rows [][]string) {
	if r.Delays == nil {
		return nil
	}
	add := func(name string, requested time.Duration, per string, achieved *float64, of string) {
		if requested == 0 {
			return
		}
		text := fmt.Sprintf("%s per %s", requested, per)
		if achieved != nil {
			text += fmt.Sprintf("; %.1f us on average%s", *achieved, of)
		}
		rows = append(rows, []string{name, text})
	}
	add("network delay", r.Settings.NetworkDelay, "round trip", r.Delays.RoundTrip, " achieved")
	add("sync delay", r.Settings.SyncDelay, "sync", r.Delays.Sync, " including the real sync")
	return rows
}
