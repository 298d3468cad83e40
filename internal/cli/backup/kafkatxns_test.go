//go:build ci

package backup_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/kafkatxns"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/kafka"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/internal/testing/pipenet"
)

// kafkaTransactor returns a function that writes letters to partition 0 of orders and others, in a transaction with the letters as its ID.
func (c *cluster) kafkaTransactor() func(letters string) *kgo.Client {
	const address = "kafka:9092"
	t, network := c.t, pipenet.New()
	ok(c.Admin().CreateTopic(t.Context(), "others", client.TopicConfig{Settings: client.TopicSettings{}.Partitions(1)}))
	server, ln := ok(kafka.New(kafka.Config{Address: address, Service: api.New(api.Config{Backend: api.NodeBackend(c.node)})})), network.Listen(address)
	go func() { _ = server.Serve(ln) }()
	t.Cleanup(func() { must(t, server.Shutdown(context.Background())) })
	return func(letters string) *kgo.Client {
		p := ok(kgo.NewClient(kgo.SeedBrokers(address), kgo.Dialer(network.Dial), kgo.TransactionalID(letters), kgo.TransactionTimeout(time.Hour),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ManualFlushing()))
		t.Cleanup(p.Close)
		must(t, p.BeginTransaction())
		for _, letter := range []byte(letters) {
			for _, topic := range []string{"orders", "others"} {
				p.Produce(t.Context(), &kgo.Record{Topic: topic, Key: []byte{letter}, Value: []byte{letter}}, nil)
			}
		}
		must(t, p.Flush(t.Context()))
		return p
	}
}

// decide stores a commit without sending its markers.
func (c *cluster) decide(id string) {
	entries := ok(c.node.Keys.OpenInternalCache(c.t.Context(), kafkatxns.Topic))
	for _, v := range ok(entries.Page(c.t.Context(), kv.KeyScan{})).Items {
		if e, err := kafkatxn.DecodeEntry(v.Value); err == nil && e.ID == id {
			e.Phase = kafkatxn.PrepareCommit
			done := make(chan error, 1)
			entries.ChangeInOrder([]leader.KeyWrite{{Key: v.Key, Value: e.Encode()}}, func(out []leader.KeyOutcome) { done <- out[0].Err })
			must(c.t, <-done)
		}
	}
}

func TestRestoredTopicHasOnlyCommittedTransactions(t *testing.T) {
	for _, withQueue := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, ctx := newInMemory(t, nil, "partitions", "1"), t.Context()
			begin := c.kafkaTransactor()
			must(t, begin("a").EndTransaction(ctx, kgo.TryCommit))
			if withQueue {
				expect(t, "jobs", finishJobs(t, c.Queue("orders", "q")), "[a]")
			}
			must(t, begin("xy").EndTransaction(ctx, kgo.TryAbort))
			begin("o")
			begin("bx")
			c.alterOrders(client.TopicSettings{}.Partitions(2))
			must(t, begin("c").EndTransaction(ctx, kgo.TryCommit))
			ok(c.Admin().EraseKeys(ctx, "orders", []byte("x"))) // it waits for the open transaction, so the restore must apply it
			c.decide("bx")
			expect(t, "warnings", c.restoreAgain(c.Client).Warnings, "[]")
			got := partitionContents(t, c, "again")
			if expect(t, "records", got[1:len(got)-1], "[0=a 4=b 6=c]"); withQueue {
				expect(t, "restored jobs", sorted(finishJobs(t, c.Queue("again", "q"))), "[b c]")
			}
		})
	}
}
