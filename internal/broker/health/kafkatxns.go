package health

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/diagnosis"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/status"
)

const (
	// txnSurveyTimeout is how long the entries of Kafka transactions may take to respond, and then their partitions.
	txnSurveyTimeout = 3 * time.Second
	// maxPartitionQueries limits the concurrent requests to partitions.
	maxPartitionQueries = 64
)

const referenceFormat = "%d-%d"

// KafkaTxnReference names one transaction for operators. Its transactional ID would also name all later ones.
func KafkaTxnReference(t kafkatxn.Txn) string {
	return fmt.Sprintf(referenceFormat, t.Producer, t.Number)
}

// ParseKafkaTxnReference returns a Txn with the Producer and Number of a reference.
func ParseKafkaTxnReference(text string) (t kafkatxn.Txn, err error) {
	if _, err := fmt.Sscanf(text, referenceFormat, &t.Producer, &t.Number); err != nil || KafkaTxnReference(t) != text {
		return t, status.New(status.InvalidArgument,
			"a Kafka transaction is named by a reference such as 4021-17, which `quire kafka-txn list` shows, got %.80q", text)
	}
	return t, nil
}

// SyncCatalog waits briefly for the local catalog, which may lack the first transaction of a topic or of the cluster.
func (rp *Reporter) SyncCatalog(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	_ = rp.cfg.Control.Barrier(ctx) // without a leader, operators still get what this node knows
}

// HadKafkaTxns reports whether the local catalog shows that a topic has ever had a transaction.
func (rp *Reporter) HadKafkaTxns(id ident.TopicID) (had bool) {
	rp.cfg.Control.View(func(c *catalog.Catalog) {
		t, ok := c.Topic(id)
		had = ok && t.KafkaTxns
	})
	return had
}

// UnfinishedKafkaTxns returns the unfinished Kafka transactions of all tenants, oldest first, without the figures that
// MeasureKafkaTxns adds. If their entries cannot be read and fallback is not nil, it returns those that are open in that topic.
func (rp *Reporter) UnfinishedKafkaTxns(ctx context.Context, fallback *catalog.Topic) (list []*quirev1.KafkaTransaction, err error) {
	limited, cancel := context.WithTimeout(ctx, txnSurveyTimeout)
	defer cancel()
	entries, err := rp.cfg.KafkaTxns.Unfinished(limited)
	switch {
	case err == nil:
		for i := range entries {
			list = append(list, rp.describeEntry(&entries[i]))
		}
	case fallback != nil:
		list = rp.openInPartitions(ctx, fallback)
	default:
		return nil, status.New(status.Unavailable, "the states of Kafka transactions cannot be read; those of one topic can still be listed: %v", err)
	}
	slices.SortFunc(list, func(a, b *quirev1.KafkaTransaction) int {
		return cmp.Or(cmp.Compare(a.StartedUs, b.StartedUs), cmp.Compare(a.Reference, b.Reference))
	})
	return list, nil
}

func (rp *Reporter) millisecondsSince(t ident.Timestamp) uint64 {
	return uint64(max(rp.cfg.Clock.Timestamp().Sub(t).Milliseconds(), 0))
}

func (rp *Reporter) describeTxn(t kafkatxn.Txn, state string, started ident.Timestamp) *quirev1.KafkaTransaction {
	return &quirev1.KafkaTransaction{
		Reference: KafkaTxnReference(t), TransactionalId: t.ID, Identity: t.Identity, Tenant: t.Tenant,
		State: state, StartedUs: int64(started), AgeMs: rp.millisecondsSince(started),
	}
}

// describeEntry leaves out the partitions of deleted topics.
func (rp *Reporter) describeEntry(e *kafkatxn.Entry) *quirev1.KafkaTransaction {
	m := rp.describeTxn(e.Txn, diagnosis.TxnOpen, e.Started)
	m.TimeoutMs = uint64(e.Timeout.Milliseconds())
	switch e.Phase {
	case kafkatxn.PrepareCommit:
		m.State, m.DecidedMs = diagnosis.TxnCommitting, rp.millisecondsSince(e.Updated)
	case kafkatxn.PrepareAbort:
		m.State, m.DecidedMs = diagnosis.TxnAborting, rp.millisecondsSince(e.Updated)
	}
	for _, p := range e.Participants {
		if p.Group != "" {
			m.Groups = append(m.Groups, p.Group)
		} else if name, ok := rp.cfg.PartitionedName(p.Topic); ok {
			m.Partitions = append(m.Partitions, &quirev1.KafkaTransactionPartition{Topic: name.Short(), Partition: p.Partition})
		}
	}
	slices.SortFunc(m.Partitions, func(a, b *quirev1.KafkaTransactionPartition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return m
}

// openInPartitions returns the transactions that are open in those partitions of a topic that respond.
func (rp *Reporter) openInPartitions(ctx context.Context, t *catalog.Topic) (list []*quirev1.KafkaTransaction) {
	queries := make([]*partitionQuery, t.Settings.Partitions)
	for i := range queries {
		queries[i] = &partitionQuery{partitionName: partitionName{t.Name.Short(), int32(i)}}
	}
	rp.askPartitions(ctx, queries)
	known := map[kafkatxn.Txn]*quirev1.KafkaTransaction{}
	for _, q := range queries {
		for _, p := range q.result.Producers {
			m := known[p.Txn]
			if m == nil {
				m = rp.describeTxn(p.Txn, diagnosis.TxnUnknown, p.Since)
				known[p.Txn], list = m, append(list, m)
			}
			m.StartedUs, m.AgeMs = min(m.StartedUs, int64(p.Since)), max(m.AgeMs, rp.millisecondsSince(p.Since))
			m.Partitions = append(m.Partitions, &quirev1.KafkaTransactionPartition{Topic: q.topic, Partition: q.number})
		}
	}
	return list
}

// MeasureKafkaTxns fills in the records that the transactions hold back. It asks each of their partitions once.
func (rp *Reporter) MeasureKafkaTxns(ctx context.Context, list []*quirev1.KafkaTransaction) {
	var queries []*partitionQuery
	byName := map[partitionName]*partitionQuery{}
	for _, t := range list {
		for _, p := range t.Partitions {
			if name := (partitionName{p.Topic, p.Partition}); byName[name] == nil {
				byName[name] = &partitionQuery{partitionName: name}
				queries = append(queries, byName[name])
			}
		}
	}
	rp.askPartitions(ctx, queries)
	for _, t := range list {
		txn, _ := ParseKafkaTxnReference(t.Reference) // it comes from KafkaTxnReference
		for _, p := range t.Partitions {
			byName[partitionName{p.Topic, p.Partition}].fill(p, txn)
		}
	}
}

type partitionName struct {
	topic  string
	number int32
}

// partitionQuery is a request for the open transactions of a partition, and its outcome.
type partitionQuery struct {
	partitionName
	result topics.PartitionTxns
	err    error
}

func (q *partitionQuery) fill(p *quirev1.KafkaTransactionPartition, t kafkatxn.Txn) {
	p.Unavailable = q.err != nil
	for i := range q.result.Producers {
		if open := &q.result.Producers[i]; open.Txn.Producer == t.Producer && open.Txn.Number == t.Number && open.First >= 0 {
			p.FirstOffset, p.HeldRecords = open.First, uint64(max(q.result.End-open.First, 0))
		}
	}
}

func (rp *Reporter) askPartitions(ctx context.Context, queries []*partitionQuery) {
	ctx, cancel := context.WithTimeout(ctx, txnSurveyTimeout)
	defer cancel()
	var calls errgroup.Group
	calls.SetLimit(maxPartitionQueries)
	for _, q := range queries {
		calls.Go(func() error {
			q.result, q.err = rp.askPartition(ctx, q.partitionName)
			return nil
		})
	}
	_ = calls.Wait() // each query has its own error
}

func (rp *Reporter) askPartition(ctx context.Context, name partitionName) (none topics.PartitionTxns, err error) {
	t, err := rp.cfg.Topics.Lookup(name.topic)
	if err != nil {
		return none, err
	}
	p, err := t.KnownPartition(name.number)
	if err != nil {
		return none, err
	}
	return p.OpenTxns(ctx)
}
