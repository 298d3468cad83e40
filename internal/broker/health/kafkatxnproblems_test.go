package health

import (
	"slices"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/diagnosis"
	"github.com/quirelog/quire/internal/state/kafkatxn"
)

func TestManyLongKafkaTransactionsHideNoStuckOne(t *testing.T) {
	long := slices.Repeat([]*quirev1.KafkaTransaction{{State: diagnosis.TxnOpen, AgeMs: 60_000}}, 200)
	s := ClusterStatus{slowTxns: slowAmong(append(long,
		&quirev1.KafkaTransaction{State: diagnosis.TxnAborting, AgeMs: 40_000, DecidedMs: 30_000},
		&quirev1.KafkaTransaction{State: diagnosis.TxnCommitting, AgeMs: 90_000, DecidedMs: 10},
	))}
	got := s.Problems()
	if len(got) != maxNamedTxns+2 || got[0].Kind != "kafka_transaction_stuck" || !strings.HasPrefix(got[len(got)-1].Summary, "201 ") {
		t.Errorf("got %v", got)
	}
}

func TestPartitionAtLimitOfAbortsIsCritical(t *testing.T) {
	u, name := &quirev1.NodeUsage{Node: "n2"}, catalog.Name{Tenant: "acme", Namespace: "default", Topic: "orders"}
	addAbortLimit(u, []topics.PartitionTxns{
		{Name: name, Spans: kafkatxn.MaxSpans, CountedSpans: kafkatxn.MaxSpans - 1}, {Name: name, Partition: 3, CountedSpans: kafkatxn.MaxSpans},
	})
	got := (&ClusterStatus{Usage: []*quirev1.NodeUsage{{Node: "n1"}, u}}).Problems()
	if len(got) != 1 || !got[0].Critical || got[0].Summary != "partition acme/default/orders:3 accepts no new Kafka transactions" {
		t.Errorf("got %v", got)
	}
}

func TestKafkaTxnReferenceHasOneForm(t *testing.T) {
	for _, text := range []string{"", "7", "7-", "billing-0", "7-1x", "07-1", "+7-1", " 7-1", "7--1", "99999999999999999999-1"} {
		if got, err := ParseKafkaTxnReference(text); err == nil {
			t.Errorf("%q is %+v", text, got)
		}
	}
}
