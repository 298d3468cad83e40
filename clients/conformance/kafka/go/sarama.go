package main

import (
	"context"
	"errors"
	"sync"

	"github.com/IBM/sarama"
)

type saramaClient struct {
	brokers []string
	topic   string
	login   login
}

func (c saramaClient) config() *sarama.Config {
	config := sarama.NewConfig()
	config.Net.TLS.Enable, config.Net.TLS.Config = c.login.tls != nil, c.login.tls
	config.Net.SASL.Enable, config.Net.SASL.User, config.Net.SASL.Password = c.login.user != "", c.login.user, c.login.password
	return config
}

func (c saramaClient) producer(codec string) (func([]record) error, error) {
	config := c.config()
	config.Producer.Return.Successes = true // a SyncProducer requires it
	if err := config.Producer.Compression.UnmarshalText([]byte(codec)); err != nil {
		return nil, err
	}
	producer, err := sarama.NewSyncProducer(c.brokers, config)
	if err != nil {
		return nil, err
	}
	headers := []sarama.RecordHeader{{Key: []byte("codec"), Value: []byte(codec)}}
	return func(records []record) error {
		var batch []*sarama.ProducerMessage
		for _, r := range records {
			batch = append(batch, &sarama.ProducerMessage{
				Topic: c.topic, Key: sarama.StringEncoder(r.key), Value: sarama.StringEncoder(r.value), Headers: headers,
			})
		}
		return producer.SendMessages(batch)
	}, nil
}

func (c saramaClient) consume(group string, count int) error {
	config := c.config()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	member, err := sarama.NewConsumerGroup(c.brokers, group, config)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	handler := &saramaPrinter{remaining: count, done: cancel}
	for err == nil && ctx.Err() == nil {
		err = member.Consume(ctx, []string{c.topic}, handler)
	}
	return errors.Join(err, member.Close())
}

// A saramaPrinter prints and marks records, and calls done after the last one. The session commits when it ends.
type saramaPrinter struct {
	mu        sync.Mutex
	remaining int
	done      func()
}

func (*saramaPrinter) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*saramaPrinter) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (p *saramaPrinter) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		session.MarkMessage(m, "")
		p.print(m)
	}
	return nil
}

func (p *saramaPrinter) print(m *sarama.ConsumerMessage) {
	var headers []string
	for _, h := range m.Headers {
		headers = append(headers, string(h.Key)+"="+string(h.Value))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	printRecord(m.Partition, m.Offset, m.Key, m.Value, headers)
	if p.remaining--; p.remaining == 0 {
		p.done()
	}
}
