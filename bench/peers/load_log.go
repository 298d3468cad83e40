package main

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// logTopic is the topic of the Kafka shapes.
const logTopic = "log"

// logClient writes and reads logTopic through franz-go or the native client.
type logClient interface {
	// send buffers a record, and blocks while the buffer is full.
	send(ctx context.Context, key, value []byte) error
	// flush waits for the outcomes of all records, and returns an error unless they were acknowledged.
	flush(ctx context.Context) error
	// replay passes the values of the first n records to visit.
	replay(ctx context.Context, n int, visit func(value []byte) error) error
}

// dialLog returns a client that knows all nodes and closes when ctx is done.
func (d deployment) dialLog(ctx context.Context, p protocol) (logClient, error) {
	if p == protocolKafka {
		return d.dialKafka(ctx, logTopic)
	}
	c, err := client.Dial(ctx, d[0].addrs[protocolNative]) // it learns the other addresses
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = c.Close() })
	// S2 is the counterpart of snappy, which franz-go uses by default.
	return nativeLog{c, c.NewProducer(logTopic, client.ProducerCompression(client.CompressionS2))}, nil
}

type nativeLog struct {
	client   *client.Client
	producer *client.Producer
}

func (l nativeLog) send(ctx context.Context, key, value []byte) error {
	return l.producer.Send(ctx, record.Record{Key: key, Value: value}, nil)
}

func (l nativeLog) flush(ctx context.Context) error { return l.producer.Flush(ctx) }

func (l nativeLog) replay(ctx context.Context, n int, visit func([]byte) error) error {
	sub, err := l.client.Subscribe(ctx, logTopic, client.FromStart())
	if err != nil {
		return err
	}
	defer sub.Close()
	for r, err := range sub.All() {
		if err == nil {
			err = visit(r.Value)
		}
		if n--; n == 0 || err != nil {
			return err
		}
	}
	return fmt.Errorf("the subscription ended %d records early", n)
}

// kafkaLog is a franz-go client of one topic.
type kafkaLog struct {
	client *kgo.Client
	topic  string
	// done is the callback of every record.
	done func(*kgo.Record, error)

	mu  sync.Mutex
	err error // of the last failed record
}

// dialKafka returns a client that closes when ctx is done.
func (d deployment) dialKafka(ctx context.Context, topic string, opts ...kgo.Opt) (*kafkaLog, error) {
	var seeds []string
	for _, n := range d {
		seeds = append(seeds, n.addrs[protocolKafka])
	}
	c, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(seeds...)}, opts...)...)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, c.Close)
	l := &kafkaLog{client: c, topic: topic}
	l.done = func(_ *kgo.Record, err error) {
		if err != nil {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.err = err
		}
	}
	return l, nil
}

func (l *kafkaLog) send(ctx context.Context, key, value []byte) error {
	l.client.Produce(ctx, &kgo.Record{Topic: l.topic, Key: key, Value: value}, l.done)
	return nil
}

func (l *kafkaLog) flush(ctx context.Context) error {
	err := l.client.Flush(ctx)
	l.mu.Lock()
	defer l.mu.Unlock()
	return errors.Join(err, l.err)
}

func (l *kafkaLog) replay(ctx context.Context, n int, visit func([]byte) error) error {
	return l.replayRecords(ctx, n, func(r *kgo.Record) error { return visit(r.Value) })
}

func (l *kafkaLog) replayRecords(ctx context.Context, n int, visit func(*kgo.Record) error) error {
	l.client.AddConsumeTopics(l.topic)
	for n > 0 {
		fetches := l.client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for records := fetches.RecordIter(); n > 0 && !records.Done(); n-- {
			if err := visit(records.Next()); err != nil {
				return err
			}
		}
	}
	return nil
}

// count returns the number of records in the topic, as the sum of its partitions' end offsets.
func (l *kafkaLog) count(ctx context.Context, partitions int) (n int, err error) {
	topic := kmsg.ListOffsetsRequestTopic{Topic: l.topic}
	for i := range int32(partitions) {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = i, -1 // the latest offset
		topic.Partitions = append(topic.Partitions, p)
	}
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(ctx, l.client)
	if err != nil {
		return 0, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return 0, fmt.Errorf("list the offsets of partition %d: %w", p.Partition, err)
			}
			n += int(p.Offset)
		}
	}
	return n, nil
}
