package main

import (
	"log"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// producer identifies a transactional producer.
type producer struct {
	ID    int64
	Epoch int16
}

// writeTransactions writes a committed, an aborted and an open transaction to both partitions of the topic ledger, and then a plain
// record to partition 0. They give the group teller the offsets 1, 2 and 3 in partition 0 of clicks.
func (w *writer) writeTransactions() {
	check(w.begin("committed", 1).EndTransaction(w.ctx, kgo.TryCommit))
	check(w.begin("aborted", 2).EndTransaction(w.ctx, kgo.TryAbort))
	w.Open = w.producerOf(w.begin("open", 3))
	check(w.dial().ProduceSync(w.ctx, &kgo.Record{Topic: "ledger", Value: []byte("plain")}).FirstErr())
}

func (w *writer) producerOf(c *kgo.Client) producer {
	id, epoch, err := c.ProducerID(w.ctx)
	check(err)
	return producer{id, epoch}
}

// begin opens a transaction whose records have its transactional ID as their value.
func (w *writer) begin(id string, offset int64) *kgo.Client {
	c := w.dial(kgo.TransactionalID(id), kgo.TransactionTimeout(time.Hour))
	check(c.BeginTransaction())
	for p := range int32(2) {
		check(c.ProduceSync(w.ctx, &kgo.Record{Topic: "ledger", Partition: p, Value: []byte(id)}).FirstErr())
	}
	group, p := "teller", w.producerOf(c)
	add := kmsg.AddOffsetsToTxnRequest{TransactionalID: id, ProducerID: p.ID, ProducerEpoch: p.Epoch, Group: group}
	added, err := add.RequestWith(w.ctx, c)
	check(err)
	check(kerr.ErrorForCode(added.ErrorCode))
	commit := kmsg.TxnOffsetCommitRequest{TransactionalID: id, ProducerID: p.ID, ProducerEpoch: p.Epoch, Group: group, Generation: -1}
	commit.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{
		{Offset: offset, LeaderEpoch: -1, Metadata: &group},
	}}}
	committed, err := commit.RequestWith(w.ctx, c)
	check(err)
	check(kerr.ErrorForCode(committed.Topics[0].Partitions[0].ErrorCode))
	return c
}

// produceStamped writes a record with an old time to the topic stamped, and reads it back with the time of its append.
func (w *writer) produceStamped() {
	c := w.dial(kgo.ConsumeTopics("stamped"))
	defer c.Close()
	check(c.ProduceSync(w.ctx, &kgo.Record{Topic: "stamped", Value: []byte("stamped"), Timestamp: time.UnixMilli(1)}).FirstErr())
	fetches := c.PollFetches(w.ctx)
	check(fetches.Err())
	if w.Appended = fetches.Records()[0].Timestamp; w.Appended.UnixMilli() == 1 {
		log.Fatal("the topic stamped must have LogAppendTime")
	}
}
