package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// readOnlyPollInterval is short, because writes are stopped while the command waits.
const readOnlyPollInterval = 200 * time.Millisecond

func (a *app) clusterReadOnlyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "read-only [on|off]",
		Short: "Stop or resume all writes, for a switchover to a standby",
		Long: "Make the cluster read-only or writable. Without an argument, show its state.\n\n" +
			"A read-only cluster rejects writes, key reads and claims with an error that clients retry,\n" +
			"and /readyz fails. Stream reads and backups work.\n\n" +
			"`on` waits until no node can acknowledge another write and, with a bucket, until the final\n" +
			"recovery manifest is stored. `off` fails if the standby has been promoted. Both continue\n" +
			"if the command exits.",
		Example:   "  quire cluster read-only on\n  quire cluster read-only off",
		Args:      cobra.MaximumNArgs(1),
		ValidArgs: []string{"on", "off"},
	}
	wait := cmd.Flags().Duration("wait", 5*time.Minute, "how long to wait for the change to complete; 0 only starts it")
	force := cmd.Flags().Bool("force", false, "with off: resume even after a promotion, or without the bucket")
	yes := yesFlag(cmd)
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		on, off := len(args) > 0 && args[0] == "on", len(args) > 0 && args[0] == "off"
		switch {
		case len(args) > 0 && !on && !off:
			return status.New(status.UsageError, "the argument must be on or off, got %q", args[0])
		case *wait < 0:
			return status.New(status.UsageError, "--wait must not be negative, got %v", *wait)
		case *force && !off:
			return status.New(status.UsageError, "--force applies only to `quire cluster read-only off`")
		case *force:
			if err := a.confirm(ctx, *yes, "If a promoted standby runs, BOTH clusters will accept writes, which cannot be merged."); err != nil {
				return err
			}
		case len(args) == 0:
			*wait = 0
		}
		return a.withClientWait(ctx, *wait, func(ctx context.Context, c *client.Client) (err error) {
			var state client.ReadOnlyState
			switch {
			case *force:
				state, err = c.Admin().ForceWritable(ctx)
			case on || off:
				state, err = setReadOnly(ctx, c.Admin(), on, *wait)
			default:
				state, err = c.Admin().ReadOnly(ctx)
			}
			if err != nil {
				return err
			}
			return a.printReadOnly(state)
		})
	})
	return cmd
}

// setReadOnly starts a change and waits for it.
func setReadOnly(ctx context.Context, admin *client.Admin, on bool, wait time.Duration) (client.ReadOnlyState, error) {
	deadline := time.Now().Add(wait)
	s, err := admin.SetReadOnly(ctx, on)
	for ; err == nil && wait > 0; s, err = admin.ReadOnly(ctx) {
		switch {
		case on && s.Final, !on && !s.ReadOnly:
			return s, nil
		case !on && s.Promoted:
			return s, status.New(status.ConditionFailed, "a standby has been promoted, so this cluster stays read-only")
		case on != (s.ReadOnly && !s.Resuming):
			return s, status.New(status.ConditionFailed, "another request has reversed the change")
		case time.Now().After(deadline):
			return s, status.New(status.Timeout, "the cluster is read-only, and the change is still in progress after %v: %s", wait, s.WaitingFor)
		}
		tasks.Pause(ctx, readOnlyPollInterval)
	}
	return s, err
}

func (a *app) printReadOnly(s client.ReadOnlyState) error {
	v := view.ReadOnlyOf(&quirev1.ReadOnlyResponse{
		ReadOnly: s.ReadOnly, SinceUs: s.Since.UnixMicro(), Promoted: s.Promoted, Resuming: s.Resuming,
		Final: s.Final, FinalManifest: s.FinalManifest, WaitingFor: s.WaitingFor,
	})
	if a.json {
		return a.printJSON(v)
	}
	text := "read-only: on, since " + v.Since
	if s.Promoted {
		text += "; the standby has been promoted"
	}
	switch {
	case !s.ReadOnly:
		text = "read-only: off"
	case s.FinalManifest != "":
		text += "\nfinal manifest: " + s.FinalManifest
	case s.Final:
		text += "\nall writes have stopped: the next backup is final"
	default:
		text += "\nwaiting: " + s.WaitingFor
	}
	_, err := fmt.Fprintln(a.stdout, text)
	return err
}
