package view

import (
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// KafkaTransaction is the JSON form of an unfinished transaction of a Kafka producer.
type KafkaTransaction struct {
	Reference       string `json:"reference"`
	TransactionalID string `json:"transactional_id,omitempty"`
	Identity        string `json:"identity,omitempty"`
	Tenant          string `json:"tenant,omitempty"`
	// State is open, committing, aborting or unknown.
	State      string  `json:"state"`
	Started    string  `json:"started"`
	AgeSeconds float64 `json:"age_seconds"`
	// TimeoutSeconds is the age at which the transaction is aborted if it is still open.
	TimeoutSeconds float64                     `json:"timeout_seconds,omitempty"`
	HeldRecords    uint64                      `json:"held_records"`
	Partitions     []KafkaTransactionPartition `json:"partitions"`
	Groups         []string                    `json:"groups"`
	// Hidden counts the partitions and groups that the client may not see.
	Hidden uint32 `json:"hidden,omitempty"`
}

// KafkaTransactionPartition is a partition of a KafkaTransaction.
type KafkaTransactionPartition struct {
	Topic       string `json:"topic"`
	Partition   int32  `json:"partition"`
	FirstOffset *int64 `json:"first_offset,omitempty"`
	HeldRecords uint64 `json:"held_records"`
	Unavailable bool   `json:"unavailable,omitempty"`
}

// KafkaTransactionOf renders a transaction.
func KafkaTransactionOf(m *quirev1.KafkaTransaction) KafkaTransaction {
	out := KafkaTransaction{
		Reference: m.Reference, TransactionalID: m.TransactionalId, Identity: m.Identity, Tenant: m.Tenant, State: m.State,
		Started: timestamp(m.StartedUs), AgeSeconds: float64(m.AgeMs) / 1000, TimeoutSeconds: float64(m.TimeoutMs) / 1000,
		Partitions: each(m.Partitions, kafkaTransactionPartitionOf), Groups: jsonl.NonNil(m.Groups), Hidden: m.Hidden,
	}
	for _, p := range m.Partitions {
		out.HeldRecords += p.HeldRecords
	}
	return out
}

func kafkaTransactionPartitionOf(m *quirev1.KafkaTransactionPartition) KafkaTransactionPartition {
	out := KafkaTransactionPartition{Topic: m.Topic, Partition: m.Partition, HeldRecords: m.HeldRecords, Unavailable: m.Unavailable}
	if m.HeldRecords > 0 {
		out.FirstOffset = &m.FirstOffset
	}
	return out
}

// KafkaTransactions is the JSON form of the oldest unfinished transactions, and the number of the others.
type KafkaTransactions struct {
	// Topic is the requested topic, as the partitions name it.
	Topic        string             `json:"topic,omitempty"`
	Transactions []KafkaTransaction `json:"transactions"`
	Omitted      uint32             `json:"omitted"`
}

// KafkaTransactionsOf renders a list of transactions.
func KafkaTransactionsOf(m *quirev1.KafkaTransactionsResponse) KafkaTransactions {
	return KafkaTransactions{m.Topic, each(m.Transactions, KafkaTransactionOf), m.Omitted}
}

// KafkaAbort is the JSON form of the result of an abort.
type KafkaAbort struct {
	// Aborted is false after a dry run.
	Aborted bool `json:"aborted"`
	// Transaction has the state before the abort.
	Transaction KafkaTransaction `json:"transaction"`
}

// KafkaAbortOf renders the result of an abort.
func KafkaAbortOf(m *quirev1.AbortKafkaTransactionResponse) KafkaAbort {
	return KafkaAbort{m.Aborted, KafkaTransactionOf(m.Transaction)}
}
