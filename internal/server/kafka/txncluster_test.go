//go:build ci

package kafka_test

import (
	"fmt"
	"slices"
	"strings"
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
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/virtual"
)

func TestTransactionsContinueWithoutLeaderOfEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := startCluster(t)
		nodes[0].partitioned("t", 3)
		nodes[2].dial().initProducer("first", nil)
		virtual.Sleep(time.Second)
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
		virtual.Sleep(100 * time.Millisecond)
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
		virtual.Sleep(5 * time.Second)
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
		virtual.Sleep(5 * time.Second)
		memory, disk := usage()
		virtual.Sleep(30 * time.Minute)
		if m, d := usage(); m > memory/4 || d > disk/4 {
			t.Errorf("the memory went from %d to %d bytes, and the disk from %d to %d", memory, m, disk, d)
		}
	}, func(cfg *node.Config, _ *kafka.Config) {
		cfg.KafkaTxns.Lifetime, cfg.EraseDeadline = time.Minute, 20*time.Minute
	}))
}

func TestEntriesAreSpreadLikeTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startCluster(t)[0]
		_, err := b.admin.Admin().CreateTopic(t.Context(), "t", catalog.Log, map[string]string{"partitions": "1", "spread": "rack", "spread-min": "3"})
		check(t, err)
		b.dial().initProducer("id", nil)
		virtual.Sleep(15 * time.Second)
		entries, err := b.node.Topics.LookupName(statestore.CatalogName(kafkatxns.Topic))
		check(t, err)
		if s := entries.Info().Settings; s.Spread != "rack" || s.SpreadMin != 3 {
			t.Errorf("the entries span %d values of %q", s.SpreadMin, s.Spread)
		}
	})
}

// The entries use the disk's reserve, which the retries of a waiting producer must not exhaust.
func TestTransactionEndsOnFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(faultfs.Config{Capacity: 6 << 20})
		b := startBroker(t, func(cfg *node.Config, _ *kafka.Config) {
			cfg.FS, cfg.Store = disk, storage.Config{JournalFileBytes: 128 << 10, JournalFiles: 2, BallastReserve: 128 << 10, MinFreeBytes: 1 << 20}
		})
		b.partitioned("t", 2)
		b.partitioned("filler", 1)
		p, waiting := b.dial().initProducer("id", nil), b.dial().initProducer(strings.Repeat("w", 1000), nil)
		p.open("a", "b")
		for code := int16(0); code == 0; virtual.Sleep(10 * time.Millisecond) {
			code = b.dial().produce(produceRequest("filler", encodeBatch(-1, -1, strings.Repeat("x", 32<<10)))).ErrorCode
		}
		for range 2000 {
			expectCode(t, waiting.addIn(3, 0)[0].ErrorCode, kerr.CoordinatorNotAvailable)
		}
		p.end(true, nil)
		b.wantSettled("a", "b")
	})
}
