package diagnosis

import (
	"context"
	"testing"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

type txnFacts struct {
	facts
	list []*quirev1.KafkaTransaction
}

func (f txnFacts) KafkaTransactions(context.Context, string) (*quirev1.KafkaTransactionsResponse, error) {
	return &quirev1.KafkaTransactionsResponse{Topic: "t", Transactions: f.list}, nil
}

// holding returns a transaction that holds back the last records of a partition with 10.
func holding(topic string, records, ageMs uint64, groups ...string) *quirev1.KafkaTransaction {
	return &quirev1.KafkaTransaction{
		Reference: "1-1", TransactionalId: "id", State: TxnOpen, AgeMs: ageMs, TimeoutMs: 1e6, Groups: groups,
		Partitions: []*quirev1.KafkaTransactionPartition{{Topic: topic, HeldRecords: records, FirstOffset: int64(10 - records)}},
	}
}

func causesOf(r Result) string {
	text := string(r.Severity) + " " + r.Cause
	for _, f := range r.More {
		text += " " + f.Cause
	}
	return text
}

func TestKafkaTransactionIsBlamedOnlyForItsDelay(t *testing.T) {
	type list = []*quirev1.KafkaTransaction
	stuck := holding("t", 4, 40_000)
	stuck.State, stuck.DecidedMs = TxnCommitting, 30_000
	for name, c := range map[string]struct {
		offset int64
		txns   list
		want   string
	}{
		"whole lag":            {6, list{holding("t", 4, 50)}, "info kafka_transaction"},
		"healthy producer":     {2, list{holding("t", 4, 50, "g")}, "ok nothing_wrong"},
		"overlapping":          {4, list{holding("t", 4, 50), holding("t", 3, 40)}, "ok nothing_wrong"},
		"part of the lag":      {2, list{holding("t", 4, 5000)}, "ok nothing_wrong kafka_transaction"},
		"long":                 {2, list{holding("t", 4, 60_000)}, "warning kafka_transaction"},
		"stuck":                {6, list{stuck}, "critical kafka_transaction"},
		"read_uncommitted":     {10, list{holding("t", 4, 60_000)}, "ok at_end"},
		"no records yet":       {10, list{holding("t", 0, 60_000)}, "ok at_end"},
		"other topic or group": {6, list{holding("u", 4, 60_000, "h")}, "ok nothing_wrong"},
		"pending offsets":      {6, list{holding("u", 4, 5000, "g")}, "info kafka_transaction"},
	} {
		r, err := KafkaGroup(t.Context(), "t", "g", txnFacts{list: c.txns}, func() (*quirev1.DescribeGroupResponse, error) {
			return &quirev1.DescribeGroupResponse{
				KafkaState: "Stable", Members: []*quirev1.GroupMember{{Parts: 1}}, Lag: &quirev1.Lag{Records: uint64(10 - c.offset)},
				Partitions: []*quirev1.KafkaPartitionLag{{Offset: &c.offset}},
			}, nil
		})
		if got := causesOf(r); err != nil || got != c.want {
			t.Errorf("%s: got %s, %v; want %s", name, got, err, c.want)
		}
	}
}

func TestKafkaTransactionHidesNoOtherProblemOfQueue(t *testing.T) {
	for want, q := range map[string]*quirev1.DescribeQueueResponse{
		"warning paused kafka_transaction":     {Depth: 4, Paused: true},
		"warning no_workers kafka_transaction": {Depth: 5, Counts: &quirev1.QueueCounts{Ready: 1}},
		"warning kafka_transaction no_workers": {Depth: 4, Counts: &quirev1.QueueCounts{Ready: 4, Estimated: true}},
	} {
		src := txnFacts{list: []*quirev1.KafkaTransaction{holding("t", 4, 60_000)}}
		r, err := Queue(t.Context(), "t", "q", src, func() (QueueState, error) { return QueueState{q, true}, nil })
		if got := causesOf(r); err != nil || got != want {
			t.Errorf("got %s, %v; want %s", got, err, want)
		}
	}
}
