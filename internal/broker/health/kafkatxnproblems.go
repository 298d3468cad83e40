package health

import (
	"context"
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/diagnosis"
	"github.com/quirelog/quire/internal/state/kafkatxn"
)

// maxNamedTxns limits the stuck Kafka transactions that the status and the metrics name, and likewise the long ones.
const maxNamedTxns = 5

// slowTxns is the set of Kafka transactions that need an operator.
type slowTxns struct {
	named []*quirev1.KafkaTransaction
	total int
}

// slowAmong returns the transactions that are problems. It names the first ones of each severity.
func slowAmong(list []*quirev1.KafkaTransaction) (slow slowTxns) {
	counts := map[diagnosis.Severity]int{}
	for _, t := range list {
		if severity := diagnosis.TxnSeverity(t); severity.IsProblem() {
			slow.total++
			if counts[severity]++; counts[severity] <= maxNamedTxns {
				slow.named = append(slow.named, t)
			}
		}
	}
	return slow
}

func (rp *Reporter) slowKafkaTxns(ctx context.Context) slowTxns {
	list, _ := rp.UnfinishedKafkaTxns(ctx, nil) // the status reports unreadable entries as a blocked topic
	slow := slowAmong(list)
	if slow.total > 0 {
		rp.MeasureKafkaTxns(ctx, slow.named)
	}
	return slow
}

func (s *ClusterStatus) kafkaTxnProblems() (all []*problem) {
	for _, t := range s.slowTxns.named {
		p := &problem{
			Kind: "kafka_transaction_open", Topic: diagnosis.FirstHeldTopic(t), Summary: diagnosis.TxnName(t) + " " + diagnosis.TxnProgress(t),
			Cause: "its producer has not ended it; ", Remedy: diagnosis.TxnRemedy(t),
		}
		if t.State != diagnosis.TxnOpen {
			p.Kind, p.Critical, p.Cause = "kafka_transaction_stuck", true, "a partition or group cannot store its outcome; "
		}
		p.Cause += diagnosis.TxnEffect(t.Partitions, t.Groups)
		all = append(all, p)
	}
	if s.slowTxns.total > len(all) {
		all = append(all, &problem{
			Kind: "kafka_transaction_open", Summary: fmt.Sprintf("%d Kafka transactions are slow or stuck in all", s.slowTxns.total),
			Cause: fmt.Sprintf("the status names only %d", len(all)), Remedy: "see `quire kafka-txn list`",
		})
	}
	return slices.Concat(all, s.abortLimitProblems())
}

// addAbortLimit adds the partitions in which new Kafka transactions must wait to this node's usage.
func addAbortLimit(u *quirev1.NodeUsage, led []topics.PartitionTxns) {
	for _, p := range led {
		if p.CountedSpans < kafkatxn.MaxSpans {
			continue
		}
		if u.AbortLimitPartitions++; u.AbortLimitPartitions == 1 {
			u.AbortLimitTopic, u.AbortLimitPartition = p.Name.Short(), uint32(p.Partition)
		}
	}
}

func (s *ClusterStatus) abortLimitProblems() (all []*problem) {
	for _, u := range s.Usage {
		if u.AbortLimitPartitions == 0 {
			continue
		}
		summary := fmt.Sprintf("partition %s:%d accepts no new Kafka transactions", u.AbortLimitTopic, u.AbortLimitPartition)
		if u.AbortLimitPartitions > 1 {
			summary += fmt.Sprintf(", like %d more that %s leads", u.AbortLimitPartitions-1, subjectOf(u))
		}
		all = append(all, &problem{
			Kind: "kafka_abort_limit", Critical: true, Node: u.Node, Topic: u.AbortLimitTopic, Summary: summary,
			Cause: fmt.Sprintf("it has reached its limit of %d aborted transactions whose records have not been removed yet, "+
				"or of %d with those removed in the last two minutes", kafkatxn.MaxSpans, 2*kafkatxn.MaxSpans),
			Remedy: "fix the producer that keeps aborting; the records are removed automatically, but that needs free disk space, and waits " +
				"for any older transaction that `quire kafka-txn list` shows",
		})
	}
	return all
}
