//go:build ci

package daemon

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
)

// laggingNode is a node whose catalog does not yet show a topic's first transaction.
type laggingNode struct {
	admin    *client.Admin
	kafka    *kgo.Broker
	producer *kgo.Client
	id       int64
	epoch    int16
}

// onLaggingNodes stalls the disk of a node, opens a transaction and calls test. It tries each node, because the producer
// itself waits for those that lead its partition, its entry or the catalog.
func onLaggingNodes(t *testing.T, test func(*testing.T, laggingNode)) {
	for i := 1; i <= 3; i++ {
		synctest.Test(t, func(t *testing.T) {
			c := startWatchedCluster(t, map[string]string{"partitions": "1"})
			operator, err := client.Dial(t.Context(), loopbackPort(10*i+1), client.WithDialer(c.network.Dial))
			must(t, err)
			defer operator.Close()
			n := laggingNode{admin: operator.Admin(), kafka: c.client(loopbackPort(10*i + 3)).SeedBrokers()[0], producer: c.producer("billing")}
			n.id, n.epoch, err = n.producer.ProducerID(t.Context())
			must(t, err)
			must(t, c.client(loopbackPort(13)).ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())

			time.AfterFunc(300*time.Millisecond, c.disks[i-1].HoldSyncs())
			must(t, n.producer.BeginTransaction())
			must(t, n.producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
			test(t, n)
		})
	}
}

func TestLaggingNodeListsKafkaTransaction(t *testing.T) {
	for _, topic := range []string{"orders", ""} {
		onLaggingNodes(t, func(t *testing.T, n laggingNode) {
			list, err := n.admin.KafkaTransactions(t.Context(), client.KafkaTransactionQuery{Topic: topic})
			wantPhrases(t, fmt.Sprintf("%+v %v", list, err), "TransactionalID:billing", "HeldRecords:1")
		})
	}
}

func TestLaggingNodeAbortsKafkaTransaction(t *testing.T) {
	onLaggingNodes(t, func(t *testing.T, n laggingNode) {
		abort := &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
			ProducerID: n.id, ProducerEpoch: n.epoch,
			Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "orders", Partitions: []int32{0}}},
		}}}
		res, err := abort.RequestWith(t.Context(), n.kafka)
		must(t, err)
		must(t, kerr.ErrorForCode(res.Markers[0].Topics[0].Partitions[0].ErrorCode))
		if n.producer.EndTransaction(t.Context(), kgo.TryCommit) == nil {
			t.Error("the abort succeeded, but so did the commit")
		}
	})
}
