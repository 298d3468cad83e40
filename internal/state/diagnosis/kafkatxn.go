package diagnosis

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// The states of an unfinished Kafka transaction. The values are stable.
const (
	TxnOpen       = "open"
	TxnCommitting = "committing"
	TxnAborting   = "aborting"
	// TxnUnknown is the state of a transaction that is open in a partition, and whose entry cannot be read.
	TxnUnknown = "unknown"
)

const (
	// longTxnAge is the age at which an open transaction is a problem. It is the default timeout of Kafka's clients.
	longTxnAge = time.Minute
	// stuckTxnDelay is how long the markers of a decided transaction may take. It allows for a failover.
	stuckTxnDelay = 30 * time.Second
	// maxNamedParticipants limits the partitions, and the groups, that one sentence names.
	maxNamedParticipants = 5
)

// AbortLoss states the consequences of aborting a Kafka transaction.
const AbortLoss = "an abort discards the transaction's records and offsets, and fences its producer; " +
	"if the records belong to a completed Flink checkpoint, they are lost"

// TxnSource is a Source that can list the transactions of Kafka producers.
type TxnSource interface {
	// KafkaTransactions returns those that write to the topic, or commit offsets of the Kafka group, which may be empty.
	KafkaTransactions(ctx context.Context, group string) (*quirev1.KafkaTransactionsResponse, error)
}

// TxnSeverity ranks an unfinished transaction: it is a warning if it has been open for long, and critical if it cannot finish.
func TxnSeverity(t *quirev1.KafkaTransaction) Severity {
	switch {
	case t.State == TxnUnknown, milliseconds(t.DecidedMs) >= stuckTxnDelay:
		return Critical
	case t.State == TxnOpen && milliseconds(t.AgeMs) >= longTxnAge:
		return Warning
	}
	return Info
}

// TxnName names a transaction as the subject of a sentence.
func TxnName(t *quirev1.KafkaTransaction) string {
	switch {
	case t.TransactionalId == "":
		return "Kafka transaction " + t.Reference
	case t.Identity == "":
		return "Kafka transaction " + quoted(t.TransactionalId)
	}
	return "Kafka transaction " + quoted(t.TransactionalId) + " of identity " + quoted(t.Identity)
}

// quoted quotes a client's text. Backquotes are escaped too, because they would make a part of it look like a suggested command.
func quoted(text string) string { return strings.ReplaceAll(fmt.Sprintf("%q", text), "`", `\x60`) }

// TxnProgress is the predicate of a sentence that gives a transaction's age, and says when it ends.
func TxnProgress(t *quirev1.KafkaTransaction) string {
	age := roundedAge(t.AgeMs)
	switch {
	case t.State == TxnUnknown:
		return fmt.Sprintf("has been open for %v, and its state cannot be read", age)
	case t.State != TxnOpen:
		return fmt.Sprintf("began %v ago, and has been %s for %v", age, t.State, roundedAge(t.DecidedMs))
	case t.AgeMs >= t.TimeoutMs:
		return fmt.Sprintf("has been open for %v, beyond its timeout of %v", age, milliseconds(t.TimeoutMs))
	}
	return fmt.Sprintf("has been open for %v and times out in %v", age, roundedAge(t.TimeoutMs-t.AgeMs))
}

func milliseconds(ms uint64) time.Duration { return time.Duration(ms) * time.Millisecond }

func roundedAge(ms uint64) time.Duration {
	if ms < 1000 {
		return milliseconds(ms)
	}
	return milliseconds(ms).Round(time.Second)
}

// TxnEffect describes what a transaction holds back in some of its partitions and groups.
func TxnEffect(partitions []*quirev1.KafkaTransactionPartition, groups []string) string {
	var holding, silent, effects []string
	var held uint64
	for _, p := range partitions {
		name := fmt.Sprintf("%s:%d", p.Topic, p.Partition)
		if p.Unavailable {
			silent = append(silent, name)
		} else if p.HeldRecords > 0 {
			holding, held = append(holding, name), held+p.HeldRecords
		}
	}
	if held > 0 {
		effects = append(effects, fmt.Sprintf("it holds back %s in %s", plural(held, "record"), listOf("partition", holding)))
	}
	if len(silent) > 0 {
		effects = append(effects, listOf("partition", silent)+" did not respond")
	}
	if len(groups) > 0 {
		names := make([]string, len(groups))
		for i, g := range groups {
			names[i] = quoted(g)
		}
		effects = append(effects, "its offsets for "+listOf("Kafka group", names)+" are pending, so a consumer that takes over their partitions waits")
	}
	if len(effects) == 0 {
		return "it holds back no records"
	}
	return strings.Join(effects, "; ")
}

// listOf returns a noun with the first few names, such as "partitions a, b and 3 more".
func listOf(noun string, names []string) string {
	if len(names) > 1 {
		noun += "s"
	}
	text := noun + " " + strings.Join(names[:min(len(names), maxNamedParticipants)], ", ")
	if more := len(names) - maxNamedParticipants; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

// TxnRemedy says how a transaction ends. The abort is given as a dry run, because a remedy's commands must be safe to paste.
func TxnRemedy(t *quirev1.KafkaTransaction) string {
	switch {
	case t.State != TxnOpen && TxnSeverity(t) == Info:
		return "wait: it is about to finish"
	case t.State != TxnOpen:
		return "fix the nodes or topics that `quire cluster status` reports; the transaction then continues automatically, and cannot be aborted meanwhile"
	case t.TransactionalId == "":
		return "wait for it to end, or ask the topic's owner to check its producer"
	}
	return "wait, or restart its producer, which ends it; if the producer is gone for good, run " +
		command("kafka-txn abort --dry-run", t.Reference) + ", and then without --dry-run: " + AbortLoss
}

// FirstHeldTopic returns the topic in which a transaction's effect is best seen, or "" if it has no partitions.
func FirstHeldTopic(t *quirev1.KafkaTransaction) string {
	if len(t.Partitions) == 0 {
		return ""
	}
	i := slices.IndexFunc(t.Partitions, func(p *quirev1.KafkaTransactionPartition) bool { return p.HeldRecords > 0 || p.Unavailable })
	return t.Partitions[max(i, 0)].Topic
}
