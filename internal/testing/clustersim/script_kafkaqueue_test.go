//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// A Kafka producer places keys by its own hash. Sharding must still leave each key with one shard.
func TestOrderedQueueOfKafkaRecordsKeepsOrderWhenSharded(t *testing.T) {
	orderedQueueIsSharded(t, func(w *world) func(key, value []byte) error {
		c := w.kafkaClient("producer", kgo.DefaultProduceTopic("t"), kgo.ProducerLinger(0))
		return func(key, value []byte) error {
			return c.ProduceSync(w.ctx, &kgo.Record{Key: key, Value: value}).FirstErr()
		}
	})
}

func TestOrderedQueueOfNativeRecordsKeepsOrderWhenSharded(t *testing.T) {
	orderedQueueIsSharded(t, func(w *world) func(key, value []byte) error {
		return func(key, value []byte) error {
			_, err := w.admin.Produce(w.ctx, "t", record.Record{Key: key, Value: value})
			return err
		}
	})
}

func orderedQueueIsSharded(t *testing.T, producer func(*world) func(key, value []byte) error) {
	p := plan{nodes: 3, latency: time.Millisecond, syncTime: time.Millisecond, segmentAge: time.Hour, busyQueueRate: 2, allServers: true, spreadLeaders: true}
	simulate(t, p, func(w *world) {
		const keys, rounds = 12, 30
		w.enter("script")
		w.createTopic("t", client.TopicLog, "partitions=4")
		w.configureQueue("t", true)
		q, write := w.client("workers").Queue("t", "q"), producer(w)
		working, stop := context.WithCancel(w.ctx)
		var workers sync.WaitGroup
		finished := map[string]int{}
		workers.Go(func() {
			w.must(q.Process(working, func(_ context.Context, job client.Job) error {
				key, n := string(job.Key), number(job.Value)
				if n != finished[key]+1 {
					w.failf("order", "job %d of key %s was delivered, but the last finished one is %d", n, key, finished[key])
				}
				time.Sleep(between(time.Second, 2*time.Second))
				finished[key] = max(finished[key], n)
				return nil
			}, client.ProcessWorkers(2*keys)))
		})
		for n := 1; n <= rounds; n++ {
			for k := range keys {
				w.must(write(fmt.Append(nil, "customer-", k), fmt.Append(nil, n)))
			}
			time.Sleep(time.Second)
		}
		w.expectEmptyQueue("t")
		if d, err := q.Describe(w.ctx); err != nil || len(d.Brokers) < 2 {
			w.failf("script", "the queue was not sharded: %+v, error %v", d, err)
		}
		stop()
		w.await("stop", &workers)
	})
}

// A producer has several batches in flight, each for several partitions, while one node after the other crashes.
func TestProducerFollowsPartitionerThroughCrashes(t *testing.T) {
	p := plan{nodes: 3, latency: time.Millisecond, syncTime: time.Millisecond, segmentAge: time.Hour, allServers: true, spreadLeaders: true}
	simulate(t, p, func(w *world) {
		const keys, rounds = 12, 30
		w.enter("script")
		w.createTopic("t", client.TopicLog, "partitions=4", "partitioner=murmur2")
		w.configureQueue("t", true)
		native := w.client("producer").NewProducer("t", client.ProducerBatchRecords(5))
		for n := 1; n < rounds; n++ {
			for k := range keys {
				w.must(native.Send(w.ctx, record.Record{Key: fmt.Append(nil, "customer-", k), Value: fmt.Append(nil, n)}, nil))
			}
			if time.Sleep(between(0, 4*time.Millisecond)); n%8 == 0 {
				w.machines[n/8-1].kill(true)
				w.eventually("restart", w.healthy)
			}
		}
		w.must(native.Close(w.ctx))
		kafka := w.kafkaClient("kafka", kgo.DefaultProduceTopic("t"))
		for k := range keys {
			w.must(kafka.ProduceSync(w.ctx, &kgo.Record{Key: fmt.Append(nil, "customer-", k), Value: fmt.Append(nil, rounds)}).FirstErr())
		}
		q, finished := w.client("worker").Queue("t", "q"), map[string]int{}
		for range keys * rounds {
			job := w.claimOne(q)
			if key := string(job.Key); number(job.Value) != finished[key]+1 {
				w.failf("order", "job %s of key %s was delivered after job %d", job.Value, key, finished[key])
			}
			finished[string(job.Key)]++
			w.must(q.Ack(w.ctx, job.Receipt))
		}
		w.expectEmptyQueue("t")
	})
}
