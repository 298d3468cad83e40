package cli

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

const effectsHelp = "The effects are read from standard input, one JSON object per line:\n\n" +
	`  {"append": "events", "key": "17", "value": "shipped"}` + "\n" +
	`  {"put": "status", "key": "17", "value": "shipped", "ttl": "30d"}` + "\n" +
	`  {"delete": "carts", "key": "17"}` + "\n" +
	`  {"add": "revenue", "key": "today", "delta": 1250}` + "\n\n" +
	`One effect may have a condition, "if_version" or "if_absent". If it does not hold,` + "\n" +
	"nothing is committed. Running the command again with the same input is safe."

func (a *app) queueCommitCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "commit TOPIC QUEUE RECEIPT...",
		Short: "Acknowledge records and write their results, all or nothing",
		Long: "Acknowledge the records of one claim and apply effects in one transaction. If a lease has\n" +
			"expired, nothing is committed and the exit status is 4.\n\n" +
			"With --nack, --reject or --snooze, the records are not acknowledged but fail in that way.\n" +
			"They do so even if the transaction's condition does not hold.\n\n" + effectsHelp,
		Example: "  quire queue commit orders shipping RECEIPT < effects.jsonl\n" +
			"  quire queue commit orders shipping RECEIPT --reject --reason 'no such address' < failed.jsonl",
		Args: cobra.MinimumNArgs(3),
	}
	var failure client.Failure
	nack := cmd.Flags().Bool("nack", false, "nack the records instead of acknowledging them")
	reject := cmd.Flags().Bool("reject", false, "move the records to the dead letters instead")
	snooze := cmd.Flags().Bool("snooze", false, "redeliver the records after --delay instead, without using an attempt")
	durationVar(cmd.Flags(), &failure.Delay, "delay", 0, "with --nack or --snooze: how long to wait before redelivery")
	reasonVar(cmd, &failure.Reason)
	cmd.MarkFlagsMutuallyExclusive("nack", "reject", "snooze")
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		switch {
		case failure.Delay != 0 && !*nack && !*snooze:
			return usage("--delay needs --nack or --snooze")
		case failure.Reason != "" && !*nack && !*reject:
			return usage("--reason needs --nack or --reject")
		case *snooze && failure.Delay <= 0:
			return usage("--snooze needs a positive --delay")
		case *reject:
			failure.Kind = client.FailureReject
		case *snooze:
			failure.Kind = client.FailureSnooze
		}
		tx, err := a.readEffects()
		if err != nil {
			return err
		}
		return a.withQueue(ctx, args, func(ctx context.Context, q *client.Queue) error {
			if *nack || *reject || *snooze {
				return q.CommitFailure(ctx, tx, failure, args[2:]...)
			}
			return q.Commit(ctx, tx, args[2:]...)
		})
	})
	return cmd
}

func (a *app) commitCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "commit MESSAGE-ID",
		Short: "Write to several topics, all or nothing",
		Long: "Apply effects in one transaction. A later transaction with the same message ID and the\n" +
			"same first topic changes nothing, for as long as that topic's duplicate-window.\n\n" + effectsHelp,
		Example:           "  quire commit signup-17 < effects.jsonl",
		GroupID:           groupData,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		tx, err := a.readEffects()
		if err != nil {
			return err
		}
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			repeated, err := c.Commit(ctx, tx, args[0])
			switch {
			case err != nil:
			case a.json:
				err = a.printJSON(map[string]any{"effects": tx.Len(), "repeated": repeated})
			case repeated:
				_, err = fmt.Fprintf(a.stderr, "transaction %q was already committed; nothing changed\n", args[0])
			}
			return err
		})
	})
	return cmd
}

// maxEffectLine is enough for an effect of the maximum size in which every byte is escaped.
const maxEffectLine = 6*wire.MaxTxBytes + 1<<10

// readEffects reads a transaction from standard input. An empty input is an error, because it usually means that the
// program that should have printed the effects has failed.
func (a *app) readEffects() (*client.Tx, error) {
	if isTerminal(a.stdin) {
		fmt.Fprintln(a.stderr, "quire: reading effects from stdin; press Ctrl-D to commit")
	}
	tx := new(client.Tx)
	lines := bufio.NewScanner(a.stdin)
	lines.Buffer(nil, maxEffectLine)
	for n := 1; lines.Scan(); n++ {
		if len(bytes.TrimSpace(lines.Bytes())) == 0 {
			continue
		}
		e, err := jsonl.ParseEffect(lines.Bytes(), catalog.ParseDuration)
		if err != nil {
			return nil, failed(status.New(status.InvalidArgument, "line %d: %w; nothing was committed", n, err))
		}
		if addEffect(tx, &e); tx.Err() != nil {
			return nil, tx.Err()
		}
	}
	switch err := lines.Err(); {
	case errors.Is(err, bufio.ErrTooLong):
		return nil, status.New(status.BatchTooLarge, "a line exceeds the limit of %d bytes", maxEffectLine)
	case err != nil:
		return nil, failed(fmt.Errorf("read the effects: %w", err))
	case tx.Len() == 0:
		return nil, withHint(status.New(status.InvalidArgument, "standard input has no effects; nothing was committed"),
			"write one effect per line; to acknowledge records without effects, use `quire queue ack`")
	}
	return tx, nil
}

func addEffect(tx *client.Tx, e *jsonl.Effect) {
	opts := []client.WriteOption{client.TTL(e.TTL)}
	if e.KeepTTL {
		opts = append(opts, client.KeepTTL())
	}
	if e.IfAbsent {
		opts = append(opts, client.IfAbsent())
	}
	if e.IfVersion != "" {
		opts = append(opts, client.IfVersion(e.IfVersion))
	}
	switch e.Kind {
	case jsonl.EffectAppend:
		tx.Append(e.Topic, e.Record, opts...)
	case jsonl.EffectPut:
		tx.Put(e.Topic, e.Record.Key, e.Record.Value, opts...)
	case jsonl.EffectDelete:
		tx.Delete(e.Topic, e.Record.Key, opts...)
	case jsonl.EffectAdd:
		tx.Add(e.Topic, e.Record.Key, e.Delta, opts...)
	}
}
