package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/quirelog/quire/internal/cli/bench"
	"github.com/quirelog/quire/record"
)

// idleTimeout is how long a worker waits for the next message before it returns an empty or partial batch.
const idleTimeout = 10 * time.Millisecond

// drainQueue drains a prefilled queue and returns the number of acknowledged messages and the time taken.
func drainQueue(ctx context.Context, load *bench.QueueLoad) (operations uint64, elapsed time.Duration, err error) {
	elapsed, err = load.Work(ctx)
	return load.Acked(), elapsed, err
}

// queue runs workers that consume and acknowledge the messages of a JetStream work queue.
func (p *peer) queue(ctx context.Context) (operations uint64, elapsed time.Duration, err error) {
	consumer, err := p.stream.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{
		Durable: streamName, AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: -1,
	})
	if err != nil {
		return 0, 0, err
	}
	load := &bench.QueueLoad{
		Settings: bench.Settings{Batch: p.Batch, Duration: p.Duration}, Content: p.content, Ledger: p.ledger,
	}
	for i := range p.Workers {
		// Bind each worker to one connection, so that its acknowledgements stay in order.
		bound, err := p.conns[i%p.Connections].Consumer(ctx, streamName, streamName)
		if err != nil {
			return 0, 0, err
		}
		// Prefetch one batch while the worker processes another.
		messages, err := bound.Messages(jetstream.PullMaxMessages(2 * p.Batch))
		if err != nil {
			return 0, 0, err
		}
		defer messages.Stop()
		load.Queues = append(load.Queues, &natsQueue{consumer: consumer, messages: messages})
	}
	operations, elapsed, err = drainQueue(ctx, load)
	p.times = load.Cycles
	return operations, elapsed, err
}

// natsQueue is one worker's handle on a JetStream work queue.
type natsQueue struct {
	consumer jetstream.Consumer
	messages jetstream.MessagesContext
	claimed  []jetstream.Msg
}

func (q *natsQueue) Claim(_ context.Context, n int) (recs []record.Record, err error) {
	q.claimed = q.claimed[:0]
	for len(recs) < n {
		msg, err := q.messages.Next(jetstream.NextMaxWait(idleTimeout))
		if errors.Is(err, nats.ErrTimeout) {
			break
		}
		if err != nil {
			return nil, err
		}
		rec, err := recordOf(msg.Data())
		if err != nil {
			return nil, err
		}
		q.claimed, recs = append(q.claimed, msg), append(recs, rec)
	}
	return recs, nil
}

// Ack acknowledges the claimed messages. It waits only for the last confirmation, because the server processes
// acknowledgements in order.
func (q *natsQueue) Ack(ctx context.Context) error {
	last := len(q.claimed) - 1
	for _, msg := range q.claimed[:last] {
		if err := msg.Ack(); err != nil {
			return err
		}
	}
	return q.claimed[last].DoubleAck(ctx)
}

func (q *natsQueue) Depth(ctx context.Context) (uint64, error) {
	info, err := q.consumer.Info(ctx)
	if err != nil {
		return 0, err
	}
	return info.NumPending + uint64(info.NumAckPending), nil
}

// dataOf returns a message body: the record's key followed by its value.
func dataOf(c *bench.Content, id bench.ID, payload int) []byte {
	data := make([]byte, bench.KeySize+payload)
	copy(data, c.Record(id, data[bench.KeySize:]))
	return data
}

// recordOf splits a message body into key and value.
func recordOf(data []byte) (record.Record, error) {
	if len(data) < bench.KeySize {
		return record.Record{}, fmt.Errorf("a message of %d bytes is too short to contain a key", len(data))
	}
	return record.Record{Key: data[:bench.KeySize], Value: data[bench.KeySize:]}, nil
}
