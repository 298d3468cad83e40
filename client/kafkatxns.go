package client

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// KafkaTransaction is an unfinished transaction of a Kafka producer. Until it ends, the readers of each of its partitions stop at
// its first record. It is unrelated to [Tx].
type KafkaTransaction struct {
	// Reference names exactly this transaction, whereas TransactionalID also names the producer's later ones.
	Reference string
	// TransactionalID, Identity and Tenant are empty if the client may not inspect the applications of the topics.
	TransactionalID, Identity, Tenant string
	// State is "open", "committing" or "aborting". It is "unknown", and Timeout is zero, if only the partitions have responded.
	State   string
	Started time.Time
	// Age is measured by the broker. An open transaction is aborted when it reaches Timeout.
	Age, Timeout time.Duration
	Partitions   []KafkaTransactionPartition
	// Groups names the Kafka groups whose offsets the transaction commits.
	Groups []string
	// Hidden is the number of further partitions and groups, which the client may not see.
	Hidden int
}

// KafkaTransactionPartition is a partition that a Kafka transaction writes to.
type KafkaTransactionPartition struct {
	Topic     string
	Partition int32
	// FirstOffset is the offset of the transaction's first record, or -1 if it holds back none. HeldRecords counts the records of
	// all producers from there on.
	FirstOffset int64
	HeldRecords uint64
	// Unavailable is set if the partition has not responded, so that both figures are missing.
	Unavailable bool
}

// KafkaTransactionQuery selects Kafka transactions. An empty field matches all.
type KafkaTransactionQuery struct {
	Topic, TransactionalID string
}

// KafkaTransactionList is the result of [Admin.KafkaTransactions].
type KafkaTransactionList struct {
	// Transactions has up to 100, the oldest first. Omitted is the number of the others.
	Transactions []KafkaTransaction
	Omitted      int
}

// KafkaTransactions lists the unfinished transactions of Kafka producers, in the topics that the client can see.
func (a *Admin) KafkaTransactions(ctx context.Context, q KafkaTransactionQuery) (KafkaTransactionList, error) {
	res, err := a.kafkaTransactions(ctx, &quirev1.KafkaTransactionsRequest{Topic: q.Topic, TransactionalId: q.TransactionalID})
	list := KafkaTransactionList{Omitted: int(res.GetOmitted())}
	for _, t := range res.GetTransactions() {
		list.Transactions = append(list.Transactions, kafkaTransactionOf(t))
	}
	return list, err
}

// DescribeKafkaTransaction returns the transaction with a reference. If it has ended, the error has [status.ReasonObjectNotFound].
func (a *Admin) DescribeKafkaTransaction(ctx context.Context, reference string) (KafkaTransaction, error) {
	res, err := a.kafkaTransactions(ctx, &quirev1.KafkaTransactionsRequest{Reference: &reference})
	if err != nil {
		return KafkaTransaction{}, err
	}
	if len(res.Transactions) != 1 {
		return KafkaTransaction{}, status.New(status.ProtocolViolation, "the broker described %d transactions instead of one", len(res.Transactions))
	}
	return kafkaTransactionOf(res.Transactions[0]), nil
}

// AbortKafkaTransaction discards the records and offsets of an open transaction, and fences its producer. Records that belong to a
// completed Flink checkpoint are lost. It needs the permission manage on all topics that the transaction writes to, and returns the
// transaction as it was.
//
// It never affects a later transaction of the producer. It fails with [status.ConditionFailed] if the transaction is committing,
// and with [status.ReasonObjectNotFound] if it has ended.
func (a *Admin) AbortKafkaTransaction(ctx context.Context, reference string) (KafkaTransaction, error) {
	return a.abortKafkaTransaction(ctx, &quirev1.AbortKafkaTransactionRequest{Reference: reference})
}

// PreviewKafkaAbort is like [Admin.AbortKafkaTransaction], but changes nothing.
func (a *Admin) PreviewKafkaAbort(ctx context.Context, reference string) (KafkaTransaction, error) {
	return a.abortKafkaTransaction(ctx, &quirev1.AbortKafkaTransactionRequest{Reference: reference, DryRun: true})
}

func (a *Admin) abortKafkaTransaction(ctx context.Context, req *quirev1.AbortKafkaTransactionRequest) (KafkaTransaction, error) {
	var res quirev1.AbortKafkaTransactionResponse
	if err := a.c.request(ctx, req, &res, "aborting Kafka transaction "+req.Reference); err != nil {
		return KafkaTransaction{}, err
	}
	return kafkaTransactionOf(res.Transaction), nil
}

func (a *Admin) kafkaTransactions(ctx context.Context, req *quirev1.KafkaTransactionsRequest) (*quirev1.KafkaTransactionsResponse, error) {
	res := new(quirev1.KafkaTransactionsResponse)
	if err := a.c.request(ctx, req, res, "listing Kafka transactions"); err != nil {
		return nil, err
	}
	return res, nil
}

// KafkaTransactions implements diagnosis.TxnSource.
func (f topicFacts) KafkaTransactions(ctx context.Context, group string) (*quirev1.KafkaTransactionsResponse, error) {
	return f.c.Admin().kafkaTransactions(ctx, &quirev1.KafkaTransactionsRequest{Topic: f.topic, Group: group})
}

func kafkaTransactionOf(m *quirev1.KafkaTransaction) KafkaTransaction {
	t := KafkaTransaction{
		Reference: m.GetReference(), TransactionalID: m.GetTransactionalId(), Identity: m.GetIdentity(), Tenant: m.GetTenant(),
		State: m.GetState(), Started: time.UnixMicro(m.GetStartedUs()), Groups: m.GetGroups(), Hidden: int(m.GetHidden()),
		Age: time.Duration(m.GetAgeMs()) * time.Millisecond, Timeout: time.Duration(m.GetTimeoutMs()) * time.Millisecond,
	}
	for _, p := range m.GetPartitions() {
		first := p.FirstOffset
		if p.HeldRecords == 0 {
			first = -1
		}
		t.Partitions = append(t.Partitions, KafkaTransactionPartition{p.Topic, p.Partition, first, p.HeldRecords, p.Unavailable})
	}
	return t
}
