package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	heartbeatInterval  = time.Second
	sessionTimeout     = 6 * time.Second
	transactionTimeout = 10 * time.Second
)

// A transformer is a client that can run the consume-transform-produce loop of ../pipeline.js.
type transformer interface {
	// transform runs until the first error.
	transform(pipeline) error
}

type pipeline struct{ output, group, transactionalID string }

func (p pipeline) outputKey(key []byte) []byte { return append([]byte(p.group+":"), key...) }

// awaitCommit reports an open transaction, and waits for the permission to commit it.
func awaitCommit() error {
	fmt.Println("open")
	_, err := fmt.Scanln(new(string))
	return err
}

func (c franzClient) transform(p pipeline) error {
	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(c.brokers...), kgo.TransactionalID(p.transactionalID), kgo.TransactionTimeout(transactionTimeout),
		kgo.ConsumerGroup(p.group), kgo.ConsumeTopics(c.topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.SessionTimeout(sessionTimeout), kgo.HeartbeatInterval(heartbeatInterval))
	for err == nil {
		err = franzCopy(context.Background(), session, p)
	}
	return err
}

func franzCopy(ctx context.Context, session *kgo.GroupTransactSession, p pipeline) error {
	fetches := session.PollFetches(ctx)
	if err := fetches.Err(); err != nil || fetches.Empty() {
		return err
	}
	if err := session.Begin(); err != nil {
		return err
	}
	var copies []*kgo.Record
	for _, r := range fetches.Records() {
		copies = append(copies, &kgo.Record{Topic: p.output, Key: p.outputKey(r.Key), Value: r.Value})
	}
	if err := session.ProduceSync(ctx, copies...).FirstErr(); err != nil {
		return err
	}
	if err := awaitCommit(); err != nil {
		return err
	}
	_, err := session.End(ctx, kgo.TryCommit) // after a rebalance, it aborts and rewinds instead
	return err
}

func (c saramaClient) transform(p pipeline) error {
	config := c.config()
	config.Producer.Transaction.ID, config.Producer.Transaction.Timeout = p.transactionalID, transactionTimeout
	config.Producer.Idempotent, config.Producer.RequiredAcks, config.Net.MaxOpenRequests = true, sarama.WaitForAll, 1
	config.Producer.Return.Successes = true
	producer, err := sarama.NewSyncProducer(c.brokers, config)
	if err != nil {
		return err
	}
	config = c.config()
	config.Consumer.IsolationLevel, config.Consumer.Offsets.Initial, config.Consumer.Offsets.AutoCommit.Enable = sarama.ReadCommitted, sarama.OffsetOldest, false
	config.Consumer.Group.Session.Timeout, config.Consumer.Group.Heartbeat.Interval = sessionTimeout, heartbeatInterval
	member, err := sarama.NewConsumerGroup(c.brokers, p.group, config)
	for err == nil {
		err = member.Consume(context.Background(), []string{c.topic}, &saramaCopier{pipeline: p, producer: producer})
	}
	return err
}

// A saramaCopier copies the records of all its partitions with one producer, one transaction at a time.
type saramaCopier struct {
	pipeline
	mu       sync.Mutex
	producer sarama.SyncProducer
}

func (*saramaCopier) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*saramaCopier) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (c *saramaCopier) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		c.mu.Lock()
		batch := []*sarama.ConsumerMessage{m}
		for len(claim.Messages()) > 0 {
			batch = append(batch, <-claim.Messages())
		}
		if err := c.copy(session, batch); err != nil {
			log.Fatal(err) // sarama would only log a returned error
		}
		c.mu.Unlock()
	}
	return nil
}

func (c *saramaCopier) copy(session sarama.ConsumerGroupSession, batch []*sarama.ConsumerMessage) error {
	if err := c.producer.BeginTxn(); err != nil {
		return err
	}
	var copies []*sarama.ProducerMessage
	for _, m := range batch {
		copies = append(copies, &sarama.ProducerMessage{Topic: c.output, Key: sarama.ByteEncoder(c.outputKey(m.Key)), Value: sarama.ByteEncoder(m.Value)})
	}
	if err := c.producer.SendMessages(copies); err != nil {
		if failures, ok := errors.AsType[sarama.ProducerErrors](err); ok {
			return failures[0] // the list prints only its length
		}
		return err
	}
	membership := sarama.NewConsumerGroupMetadataFromSession(session, c.group, nil)
	if err := c.producer.AddMessageToTxnWithGroupMetadata(batch[len(batch)-1], membership, nil); err != nil {
		return err
	}
	if err := awaitCommit(); err != nil {
		return err
	}
	return c.producer.CommitTxn()
}
