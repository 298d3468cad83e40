package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"
)

// untilEnd is the length of a round that lasts for the whole run.
const untilEnd = math.MaxInt64

// txnWorkload describes producers that write in rounds. A round ends with a flush, and is one transaction unless plain is set.
type txnWorkload struct {
	producers, partitions int
	opts                  []kgo.Opt
	plain                 bool
	// A round sends this many records, and repeats that until its length has passed.
	records int
	length  time.Duration
	// abortEvery, if not zero, aborts one in this many transactions.
	abortEvery int
}

// txnProducer is one producer of a txnWorkload.
type txnProducer struct {
	*txnWorkload
	log    *kafkaLog
	load   *eventLoad
	rounds int
}

// run writes to a new topic for the given time, reads the committed records back, and deletes the topic.
func (w *txnWorkload) run(ctx context.Context, brokers deployment, events *eventSeries, d time.Duration) (eventResult, error) {
	l := &eventLoad{eventShape: eventShape{partitions: w.partitions}, brokers: brokers, events: events}
	isolation := kgo.ReadCommitted()
	if w.plain {
		isolation = kgo.ReadUncommitted()
	}
	return l.onNewTopic(ctx, d,
		func(ctx context.Context, d time.Duration) error { return w.write(ctx, l, d) },
		func(ctx context.Context, _ *kafkaLog) error { return l.replay(ctx, kgo.FetchIsolationLevel(isolation)) })
}

// write measures the producers after a first round, in which they get their IDs and open their connections.
func (w *txnWorkload) write(ctx context.Context, l *eventLoad, d time.Duration) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	producers := make([]txnProducer, w.producers)
	for i := range producers {
		opts := append(promptRetries(), w.opts...)
		if !w.plain {
			// Kafka rejects the next transaction until it has written the markers. The default backoff of 20 ms would dominate its result.
			opts = append(opts, kgo.TransactionalID(rand.Text()), kgo.ConcurrentTransactionsBackoff(time.Millisecond))
		}
		producers[i] = txnProducer{txnWorkload: w, load: l}
		if producers[i].log, err = l.brokers.dialKafka(ctx, l.topic, opts...); err != nil {
			return err
		}
	}
	writeFor := func(d time.Duration) (int, error) {
		var running errgroup.Group
		before, end := l.sent.Load(), time.Now().Add(d)
		for i := range producers {
			running.Go(func() error { return producers[i].writeUntil(ctx, end) })
		}
		err := running.Wait()
		return int(l.sent.Load() - before), err
	}
	if _, err := writeFor(0); err != nil {
		return err
	}
	l.result.write, err = l.measure(func() (int, error) { return writeFor(d) })
	return err
}

// writeUntil writes at least one round.
func (p *txnProducer) writeUntil(ctx context.Context, end time.Time) error {
	for {
		p.rounds++
		if err := p.writeRound(ctx, min(p.length, time.Until(end))); err != nil {
			return fmt.Errorf("round %d: %w", p.rounds, err)
		}
		if !time.Now().Before(end) {
			return nil
		}
	}
}

func (p *txnProducer) writeRound(ctx context.Context, length time.Duration) error {
	if p.plain {
		return p.send(ctx, length, p.load.next)
	}
	next, outcome := p.load.next, kgo.TryCommit
	if p.abortEvery > 0 && p.rounds%p.abortEvery == p.abortEvery/2 {
		next, outcome = p.abortedRecords(), kgo.TryAbort
	}
	if err := p.log.client.BeginTransaction(); err != nil {
		return err
	}
	return errors.Join(p.send(ctx, length, next), p.log.client.EndTransaction(ctx, outcome))
}

// abortedRecords returns a source of records that do not count as sent. Their values belong to other keys, so the replay fails if it gets one.
func (p *txnProducer) abortedRecords() func() *kgo.Record {
	i := 0
	return func() *kgo.Record {
		key, _ := p.load.events.at(i)
		i++
		_, value := p.load.events.at(i)
		return &kgo.Record{Topic: p.load.topic, Key: key, Value: value}
	}
}

func (p *txnProducer) send(ctx context.Context, length time.Duration, next func() *kgo.Record) error {
	for start := time.Now(); ; {
		for range p.records {
			p.log.client.Produce(ctx, next(), p.log.done)
		}
		if time.Since(start) >= length || ctx.Err() != nil {
			return p.log.flush(ctx)
		}
	}
}
