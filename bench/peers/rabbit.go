package main

import (
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/quirelog/quire/internal/cli/bench"
	"github.com/quirelog/quire/record"
)

const (
	rabbitCommand = "rabbitmq"
	rabbitQueue   = "bench"
)

// rabbitJob is one benchmark run against RabbitMQ. Workers drain a quorum queue, which syncs every write.
type rabbitJob struct {
	Payload     int    `json:"payload_bytes"`
	Workers     int    `json:"workers"`
	Batch       int    `json:"batch"`
	Connections int    `json:"connections"`
	Records     uint64 `json:"records"`

	runFields
}

func (j rabbitJob) system() string { return rabbitCommand }

func (j rabbitJob) mode() string { return "quorum" }

func (j rabbitJob) syncs(bool) string { return fsyncAlways }

func (j rabbitJob) forRun(t runParams) peerJob {
	j.runFields = t.fields(t.systems.rabbit)
	if t.records > 0 {
		j.Records, j.Duration = t.records, 0
	}
	return j
}

// run runs the job in a temporary directory.
func (j rabbitJob) run(ctx context.Context) (*bench.Result, error) {
	dir, err := os.MkdirTemp(j.Dir, "rabbitmq-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	node, err := serveRabbit(ctx, j.Server, dir)
	if err != nil {
		return nil, err
	}
	defer node.stop()
	load := &bench.QueueLoad{
		Settings: bench.Settings{Batch: j.Batch, Duration: j.Duration},
		Content:  bench.NewContent(j.Seed, j.Payload, keys, bench.Plan{Workers: j.Connections, Topics: 1}),
		Ledger:   bench.NewLedger(j.Connections),
	}
	conns := make([]*amqp.Connection, j.Connections)
	for i := range conns {
		if conns[i], err = amqp.Dial(node.server.url); err != nil {
			return nil, err
		}
		defer conns[i].Close()
	}
	if err := j.fill(conns, load); err != nil {
		return nil, err
	}
	for i := range j.Workers {
		ch, err := conns[i%len(conns)].Channel()
		if err != nil {
			return nil, err
		}
		load.Queues = append(load.Queues, &rabbitWorker{conn: conns[0], ch: ch, load: load})
	}
	r, err := measureUsage([]*server{node.server}, j.Payload, func() (uint64, time.Duration, error) { return drainQueue(ctx, load) })
	if err != nil {
		return nil, err
	}
	r.Shape, r.Quantiles, r.QueueTimes, r.Verified = bench.Queue, load.Cycles.Quantiles(), load.Times(), true
	return r, nil
}

// maxUnconfirmed is the maximum number of unconfirmed messages per connection while filling the queue.
const maxUnconfirmed = 1000

// fill declares the queue and publishes the messages over all connections.
func (j rabbitJob) fill(conns []*amqp.Connection, load *bench.QueueLoad) error {
	var filling sync.WaitGroup
	failed := make(chan error, len(conns))
	for i, conn := range conns {
		ch, err := conn.Channel()
		if err != nil {
			return err
		}
		if _, err := ch.QueueDeclare(rabbitQueue, true, false, false, false, amqp.Table{"x-queue-type": "quorum"}); err != nil {
			return err
		}
		if err := ch.Confirm(false); err != nil {
			return err
		}
		filling.Go(func() { failed <- j.write(ch, load, i) })
	}
	filling.Wait()
	for range conns {
		if err := <-failed; err != nil {
			return err
		}
	}
	return nil
}

// write publishes connection i's share of the messages.
func (j rabbitJob) write(ch *amqp.Channel, load *bench.QueueLoad, i int) error {
	defer ch.Close()
	var sent []*amqp.DeferredConfirmation
	awaitConfirms := func(n int) error {
		for _, c := range sent[:n] {
			if !c.Wait() {
				return fmt.Errorf("RabbitMQ did not confirm a message")
			}
		}
		sent = sent[n:]
		return nil
	}
	for n := uint64(i); n < j.Records; n += uint64(j.Connections) {
		c, err := ch.PublishWithDeferredConfirm("", rabbitQueue, false, false, amqp.Publishing{
			DeliveryMode: amqp.Persistent, Body: dataOf(load.Content, load.Ledger.Sending(i), j.Payload),
		})
		if err != nil {
			return err
		}
		if sent = append(sent, c); len(sent) == maxUnconfirmed {
			if err := awaitConfirms(maxUnconfirmed / 2); err != nil {
				return err
			}
		}
	}
	return awaitConfirms(len(sent))
}

// rabbitWorker is one worker's handle on the queue. AMQP acknowledgements have no response. However, the
// prefetch limit means that the next delivery proves that the previous acknowledgement was processed. The time
// for a full claim and ack cycle is therefore accurate, although the times of its two halves are not.
type rabbitWorker struct {
	conn       *amqp.Connection
	ch         *amqp.Channel
	load       *bench.QueueLoad
	deliveries <-chan amqp.Delivery
	last       amqp.Delivery
}

func (w *rabbitWorker) Claim(_ context.Context, n int) (recs []record.Record, err error) {
	if w.deliveries == nil {
		if err := w.ch.Qos(n, 0, false); err != nil {
			return nil, err
		}
		if w.deliveries, err = w.ch.Consume(rabbitQueue, "", false, false, false, false, nil); err != nil {
			return nil, err
		}
	}
	idle := time.NewTimer(idleTimeout)
	defer idle.Stop()
	for len(recs) < n {
		select {
		case d, ok := <-w.deliveries:
			if !ok {
				return nil, amqp.ErrClosed
			}
			rec, err := recordOf(d.Body)
			if err != nil {
				return nil, err
			}
			w.last, recs = d, append(recs, rec)
			idle.Reset(idleTimeout)
		case <-idle.C:
			return recs, nil
		}
	}
	return recs, nil
}

func (w *rabbitWorker) Ack(context.Context) error { return w.last.Ack(true) }

// Depth returns the number of messages left. The server does not count messages held by consumers, so Depth
// first closes all workers and waits for their messages to be requeued.
func (w *rabbitWorker) Depth(ctx context.Context) (uint64, error) {
	ch, err := w.conn.Channel()
	if err != nil {
		return 0, err
	}
	defer ch.Close()
	for _, q := range w.load.Queues {
		if q := q.(*rabbitWorker); q.deliveries != nil {
			if err := q.ch.Close(); err != nil {
				return 0, err
			}
		}
	}
	for before := -1; ; {
		q, err := ch.QueueDeclarePassive(rabbitQueue, true, false, false, false, nil)
		if err != nil || q.Messages == before {
			return uint64(max(before, 0)), err
		}
		before = q.Messages
		select {
		case <-time.After(10 * idleTimeout):
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}
