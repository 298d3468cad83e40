package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/diagnosis"
)

func (a *app) kafkaTxnCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "kafka-txn",
		Short: "List, describe and abort the open transactions of Kafka producers",
		Long: "List, describe and abort the unfinished transactions of Kafka producers. Until such a transaction\n" +
			"ends, the readers of its partitions stop at its first record. Quire's own transactions, such as\n" +
			"those of `quire commit`, are never open and do not appear here.",
		Example: "  quire kafka-txn list orders\n  quire kafka-txn abort 4021-17",
		GroupID: groupData,
	}
	cmd.AddCommand(a.withTopicCompletion(a.kafkaTxnListCommand(), cobra.ShellCompDirectiveNoFileComp), a.kafkaTxnDescribeCommand(), a.kafkaTxnAbortCommand())
	return cmd
}

func (a *app) kafkaTxnListCommand() *cobra.Command {
	var query client.KafkaTransactionQuery
	cmd := &cobra.Command{
		Use:     "list [TOPIC]",
		Short:   "List the unfinished Kafka transactions, oldest first",
		Long:    "List the oldest 100 unfinished Kafka transactions. HELD counts the records, of any producer,\nthat wait for a transaction.",
		Example: "  quire kafka-txn list\n  quire kafka-txn list orders --transactional-id billing-0 --json",
		Args:    cobra.MaximumNArgs(1),
	}
	cmd.Flags().StringVar(&query.TransactionalID, "transactional-id", "", "list only the transactions with this transactional `ID`")
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		if len(args) > 0 {
			query.Topic = args[0]
		}
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			ctx, response := wire.Capture[*quirev1.KafkaTransactionsResponse](ctx)
			list, err := c.Admin().KafkaTransactions(ctx, query)
			if err != nil {
				return err
			}
			if list.Omitted > 0 {
				fmt.Fprintf(a.stderr, "quire: warning: %s left out; name a topic or a transactional ID\n", pluralIs(list.Omitted, "later transaction"))
			}
			if a.json {
				return printLines(a, view.KafkaTransactionsOf(response.Last()).Transactions)
			}
			return a.printKafkaTxns(list.Transactions...)
		})
	})
	return cmd
}

func (a *app) printKafkaTxns(list ...client.KafkaTransaction) error {
	var rows [][]string
	for _, t := range list {
		var topics []string
		held, atLeast, timeout := uint64(0), "", "-"
		for _, p := range t.Partitions {
			if topics, held = append(topics, p.Topic), held+p.HeldRecords; p.Unavailable {
				atLeast = "+"
			}
		}
		if t.State == diagnosis.TxnOpen {
			timeout = t.Timeout.String()
		}
		rows = append(rows, []string{
			t.Reference, t.State, t.Age.Round(time.Second).String(), timeout, number(held) + atLeast,
			cmp.Or(strings.Join(slices.Compact(topics), ","), "-"), cmp.Or(t.Identity, "-"), cmp.Or(t.TransactionalID, "-"),
		})
	}
	return a.table("REFERENCE STATE AGE TIMEOUT HELD TOPICS IDENTITY TRANSACTIONAL-ID", rows)
}

func (a *app) kafkaTxnDescribeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "describe REFERENCE",
		Short:   "Show the partitions and groups of a Kafka transaction",
		Example: "  quire kafka-txn describe 4021-17",
		Args:    cobra.ExactArgs(1),
	}
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			ctx, response := wire.Capture[*quirev1.KafkaTransactionsResponse](ctx)
			t, err := c.Admin().DescribeKafkaTransaction(ctx, args[0])
			if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(view.KafkaTransactionOf(response.Last().Transactions[0]))
			}
			return a.printKafkaTxn(&t)
		})
	})
	return cmd
}

func (a *app) printKafkaTxn(t *client.KafkaTransaction) error {
	if err := a.printKafkaTxns(*t); err != nil {
		return err
	}
	var rows [][]string
	for _, p := range t.Partitions {
		held := number(p.HeldRecords)
		if p.Unavailable {
			held = "unavailable"
		}
		rows = append(rows, []string{p.Topic, fmt.Sprint(p.Partition), offsetCell(p.FirstOffset), held})
	}
	fmt.Fprintln(a.stdout)
	err := a.table("TOPIC PARTITION FIRST-OFFSET HELD", rows)
	for _, g := range t.Groups {
		fmt.Fprintf(a.stdout, "commits offsets of Kafka group %q\n", g)
	}
	if t.Hidden > 0 {
		fmt.Fprintf(a.stdout, "partitions and groups that you may not see: %d\n", t.Hidden)
	}
	return err
}

func (a *app) kafkaTxnAbortCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "abort REFERENCE",
		Short: "Abort an open Kafka transaction, and fence its producer",
		Long: "Abort an open Kafka transaction, so that the readers of its partitions continue. Its records and\n" +
			"offsets are discarded, and its producer is fenced. If the records belong to a completed Flink\n" +
			"checkpoint, they are lost: restart that job instead, which commits them.\n\n" +
			"A reference names one transaction. If that has ended, the command fails and changes nothing.\n" +
			"It needs the permission manage on all topics that the transaction writes to.",
		Example: "  quire kafka-txn abort 4021-17 --dry-run\n  quire kafka-txn abort 4021-17",
		Args:    cobra.ExactArgs(1),
	}
	dryRun, yes := cmd.Flags().Bool("dry-run", false, "show the transaction, and change nothing"), yesFlag(cmd)
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		if !*dryRun && a.willAsk(*yes) {
			preview, err := a.sendKafkaAbort(ctx, args[0], true)
			if err != nil {
				return err
			}
			if err := a.confirm(ctx, *yes, "%s. Note that %s.", summarizeKafkaTxn(preview.Transaction), diagnosis.AbortLoss); err != nil {
				return err
			}
		}
		res, err := a.sendKafkaAbort(ctx, args[0], *dryRun)
		switch {
		case err != nil:
		case a.json:
			err = a.printJSON(view.KafkaAbortOf(res))
		case *dryRun:
			_, err = fmt.Fprintf(a.stdout, "would abort: %s\n%s\n", printable(summarizeKafkaTxn(res.Transaction)), diagnosis.AbortLoss)
		default:
			_, err = fmt.Fprintf(a.stdout, "aborted %s\n%s\n", printable(diagnosis.TxnName(res.Transaction)), diagnosis.AbortLoss)
		}
		return err
	})
	return cmd
}

func (a *app) sendKafkaAbort(ctx context.Context, reference string, dryRun bool) (res *quirev1.AbortKafkaTransactionResponse, err error) {
	err = a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
		send := c.Admin().AbortKafkaTransaction
		if dryRun {
			send = c.Admin().PreviewKafkaAbort
		}
		ctx, response := wire.Capture[*quirev1.AbortKafkaTransactionResponse](ctx)
		if _, err := send(ctx, reference); err != nil {
			return err
		}
		res = response.Last()
		return nil
	})
	return res, err
}

func summarizeKafkaTxn(t *quirev1.KafkaTransaction) string {
	return diagnosis.TxnName(t) + " " + diagnosis.TxnProgress(t) + "; " + diagnosis.TxnEffect(t.Partitions, t.Groups)
}
