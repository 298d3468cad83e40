//go:build ci

package kafka_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/broker/kafkatxns"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/server/kafka"
)

func TestTransactionsContinueWithoutLeaderOfEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := startCluster(t)
		nodes[0].partitioned("t", 3)
		nodes[2].dial().initProducer("first", nil)
		time.Sleep(time.Second)
		for i, b := range nodes {
			found := roundTrip[*kmsg.FindCoordinatorResponse](b.dial(), &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "any", CoordinatorType: 1})
			if leads := b.node.KafkaTxns.Leads(); leads != (i == 2) || leads != (found.NodeID == b.admin.Kafka().Brokers().Self) {
				t.Errorf("node %d names the coordinator %d, and leads: %v", i, found.NodeID, leads)
			}
			b.dial().wantTxns(allTxns, []string{"", "", "first=Empty"}[i])
		}

		var producers sync.WaitGroup
		committed := make([][]string, 6)
		for id := range committed {
			c := nodes[id%2].client(kgo.TransactionalID(fmt.Sprint(id)), kgo.RecordPartitioner(kgo.ManualPartitioner()))
			producers.Go(func() { committed[id] = runTransactions(t, c, id) })
		}
		time.Sleep(100 * time.Millisecond)
		check(t, nodes[2].node.Close())
		producers.Wait()
		for _, b := range nodes[:2] {
			b.wantSettled(slices.Sorted(slices.Values(slices.Concat(committed...)))...)
		}
	})
}

// runTransactions aborts every third transaction, and returns the values of the others.
func runTransactions(t *testing.T, c *kgo.Client, id int) (committed []string) {
	for n := range 12 {
		var records []*kgo.Record
		for p := range int32(3) {
			value := fmt.Sprint(id, n, p)
			if records = append(records, &kgo.Record{Topic: "t", Partition: p, Value: []byte(value)}); n%3 > 0 {
				committed = append(committed, value)
			}
		}
		for _, err := range []error{c.BeginTransaction(), c.ProduceSync(t.Context(), records...).FirstErr(), c.EndTransaction(t.Context(), n%3 > 0)} {
			if err != nil {
				t.Errorf("transaction %d of producer %d: %v", n, id, err)
			}
		}
	}
	return committed
}

func TestProducerThatOutlivesRestoreIsFenced(t *testing.T) {
	synctest.Test(t, withProducer(func(t *testing.T, original *testBroker, p rawProducer) {
		done := original.dial().initProducer("done", nil)
		done.open("a", "b")
		done.end(true, nil)
		p.open("half")
		b := original.restored()
		p.write(0, "lost", nil)
		done.open("lost")

		p.reconnect(b).end(true, kerr.ProducerFenced)
		done.reconnect(b).end(true, kerr.ProducerFenced)
		time.Sleep(5 * time.Second)
		b.wantSettled("a", "b")
		next := b.dial().initProducer("id", nil)
		if next.producer == p.producer {
			t.Error("the producer ID was issued again")
		}
		next.open("c")
		next.end(true, nil)
		b.wantSettled("a", "b", "c")
	}))
}

func TestAbandonedTransactionalIDsFreeMemoryAndDisk(t *testing.T) {
	synctest.Test(t, withProducer(func(t *testing.T, b *testBroker, p rawProducer) {
		entries, err := b.node.Topics.LookupName(statestore.CatalogName(kafkatxns.Topic))
		check(t, err)
		usage := func() (memory int64, disk uint64) {
			return b.node.Topics.KeyIndexBytes(), b.node.Topics.StoredBytes(t.Context(), []*catalog.Topic{entries.Info()})
		}
		for i := range 3000 {
			p.initProducer(fmt.Sprint("checkpoint-", i), nil)
		}
		time.Sleep(5 * time.Second)
		memory, disk := usage()
		time.Sleep(30 * time.Minute)
		if m, d := usage(); m > memory/4 || d > disk/4 {
			t.Errorf("the memory went from %d to %d bytes, and the disk from %d to %d", memory, m, disk, d)
		}
	}, func(cfg *node.Config, _ *kafka.Config) {
		cfg.KafkaTxns.Lifetime, cfg.EraseDeadline = time.Minute, 20*time.Minute
	}))
}
