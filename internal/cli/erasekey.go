package cli

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/status"
)

// erasureStartTime is the time, beyond --timeout, in which a broker may seal a topic's segments.
const erasureStartTime = 2 * time.Minute

func (a *app) topicEraseKeyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "erase-key NAME [KEY …]",
		Short: "Permanently remove all records of some keys from a log",
		Long: "Permanently remove all records of some keys from a log topic, with their copies in queues, on\n" +
			"the disks of all nodes and in the cluster's bucket. Other records keep their positions, and\n" +
			"records that are written later stay. Existing backups are not changed.\n\n" +
			"Each erasure reads the whole topic, so pass many keys at once. The brokers finish it even if\n" +
			"the command is stopped; `quire topic erasures` then shows it. If it is not done within\n" +
			"--wait, the exit status is 1 while a node is down, and otherwise 5.",
		Example: "  quire topic erase-key orders customer-17 --dry-run\n  quire topic erase-key orders --keys-from leavers.txt --yes",
		Args:    cobra.MinimumNArgs(1),
	}
	var list keyListFlags
	var wait time.Duration
	list.register(cmd.Flags())
	durationVar(cmd.Flags(), &wait, "wait", time.Hour, "how long to wait for the erasure; 0 only starts it")
	dryRun := cmd.Flags().Bool("dry-run", false, "count the records, and change nothing")
	yes := yesFlag(cmd)
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		topic := args[0]
		keys, err := a.keyList(&list, args[1:])
		if err != nil {
			return err
		}
		if *dryRun {
			return a.previewKeyErasure(ctx, topic, keys)
		}
		if err := a.confirmKeyErasure(ctx, *yes, topic, keys); err != nil {
			return err
		}
		return a.withClientWait(ctx, erasureStartTime, func(starting context.Context, c *client.Client) error {
			e, err := c.Admin().EraseKeys(starting, topic, keys...)
			if err != nil {
				return err
			}
			return a.followKeyErasure(ctx, c, topic, e, wait)
		})
	})
	return cmd
}

func (a *app) previewKeyErasure(ctx context.Context, topic string, keys [][]byte) error {
	return a.withClient(ctx, func(_ context.Context, c *client.Client) error {
		a.note("reading all records of %s", printable(topic))
		found, err := c.Admin().PreviewEraseKeys(ctx, topic, keys...) // a large topic takes longer than --timeout
		if err != nil {
			return err
		}
		if a.json {
			return a.printJSON(map[string]any{"dry_run": true, "records": found.Records, "keys": len(keys), "keys_found": found.Keys})
		}
		fmt.Fprintln(a.stderr, "note: only the log is counted; an erasure also removes copies in queues, such as the dead letters of trimmed records")
		_, err = fmt.Fprintf(a.stdout, "would erase %s from %s; found %d of %s\n", plural(found.Records, "record"), topic, found.Keys, plural(len(keys), "key"))
		return err
	})
}

// confirmKeyErasure asks on a terminal, with the number of records if they can be counted within the timeout.
func (a *app) confirmKeyErasure(ctx context.Context, yes bool, topic string, keys [][]byte) error {
	if !a.willAsk(yes) {
		return nil
	}
	records := "all records"
	err := a.withClient(ctx, func(counting context.Context, c *client.Client) error {
		found, err := c.Admin().PreviewEraseKeys(counting, topic, keys...)
		if err == nil {
			records = plural(found.Records, "record")
		} else if counting.Err() != nil {
			return ctx.Err()
		}
		return err
	})
	if err != nil {
		return err
	}
	return a.confirm(ctx, yes, "This permanently removes %s of %s from topic %s, and their copies in queues.", records, plural(len(keys), "key"), topic)
}

func (a *app) topicErasuresCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "erasures NAME [NUMBER]",
		Short: "Show or wait for the erasures of keys",
		Long: "Show the oldest 100 unfinished erasures of a topic, or the erasure with the given number.\n" +
			"With --wait, wait for that one or for all, and fail if they are not done in time.",
		Example: "  quire topic erasures orders\n  quire topic erasures orders 3 --wait 1h",
		Args:    cobra.RangeArgs(1, 2),
	}
	var wait time.Duration
	durationVar(cmd.Flags(), &wait, "wait", 0, "how long to wait until the erasures are done")
	cmd.RunE = a.run(func(ctx context.Context, args []string) (err error) {
		topic, number := args[0], uint64(0)
		if len(args) > 1 {
			if number, err = strconv.ParseUint(args[1], 10, 64); err != nil || number == 0 {
				return usage("NUMBER must be a positive integer, as `quire topic erase-key` prints it")
			}
		}
		return a.withClient(ctx, func(asking context.Context, c *client.Client) error {
			if number == 0 {
				list, err := c.Admin().KeyErasures(asking, topic)
				if err != nil {
					return err
				}
				if wait == 0 || len(list) == 0 {
					return a.printKeyErasures(topic, list...)
				}
			}
			e, err := c.Admin().KeyErasure(asking, topic, number)
			if err != nil {
				return err
			}
			return a.followKeyErasure(ctx, c, topic, e, wait)
		})
	})
	return cmd
}

// followKeyErasure reports the progress on stderr for at most wait, and then prints the erasure.
func (a *app) followKeyErasure(ctx context.Context, c *client.Client, topic string, e client.KeyErasure, wait time.Duration) error {
	if wait == 0 || e.Done() {
		return a.printKeyErasures(topic, e)
	}
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	report := a.keyErasureProgress(topic)
	report(e)
	last, err := c.Admin().AwaitKeyErasure(waiting, topic, e.Number, report)
	if printing := a.printKeyErasures(topic, cmp.Or(last, e)); err == nil {
		return printing
	}
	if status.CodeOf(err) == status.TopicNotFound {
		return withHint(err, "the topic was deleted: `quire cluster erase` removes its records from the disks")
	}
	if waiting.Err() != nil && ctx.Err() == nil {
		if err = status.New(status.Timeout, "erasure %d is not done after %v", e.Number, wait); last.NodeDown {
			err = failed(err)
		}
	}
	return withHint(withCode(err), "the brokers continue: wait with `quire topic erasures %s %d --wait 1h`", topic, e.Number)
}

// keyErasureProgress returns a function that prints each new stage or obstacle, and the swept bytes every few seconds.
func (a *app) keyErasureProgress(topic string) func(client.KeyErasure) {
	const interval = 5 * time.Second
	var last client.KeyErasure
	var printed time.Time
	return func(e client.KeyErasure) {
		if e.Stage != last.Stage || e.WaitingFor != last.WaitingFor || e.Stage == client.ErasingLog && time.Since(printed) >= interval {
			last, printed = e, time.Now()
			fmt.Fprintln(a.stderr, "quire: "+keyErasureText(topic, e))
		}
	}
}

func (a *app) printKeyErasures(topic string, list ...client.KeyErasure) (err error) {
	if len(list) == 0 && !a.json {
		_, err = fmt.Fprintf(a.stdout, "%s has no unfinished erasure\n", printable(topic))
	}
	for i := 0; i < len(list) && err == nil; i++ {
		if a.json {
			err = a.printJSON(keyErasureView(list[i]))
		} else {
			_, err = fmt.Fprintln(a.stdout, keyErasureText(topic, list[i]))
		}
	}
	return err
}

func keyErasureView(e client.KeyErasure) view.KeyErasure {
	v := view.KeyErasure{
		Number: e.Number, Done: e.Done(), Stage: string(e.Stage), Keys: uint32(e.Keys),
		SweptBytes: e.SweptBytes, TotalBytes: e.TotalBytes, WaitingFor: e.WaitingFor, NodeDown: e.NodeDown,
	}
	if !e.Requested.IsZero() {
		v.Requested = jsonTime(e.Requested)
	}
	return v
}

func keyErasureText(topic string, e client.KeyErasure) string {
	text := "clearing the " + string(e.Stage)
	switch e.Stage {
	case client.ErasingDone:
		text = "done; earlier backups still hold the records"
	case client.ErasingLog:
		text += fmt.Sprintf(", %s of %s", sizeText(int64(e.SweptBytes)), sizeText(int64(e.TotalBytes)))
	}
	if e.WaitingFor != "" {
		text += "; " + e.WaitingFor
	}
	return oneLine(fmt.Sprintf("erasure %d of %s: %s", e.Number, topic, text))
}
