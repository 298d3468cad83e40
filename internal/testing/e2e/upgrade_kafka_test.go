//go:build ci && upgrade

package e2e

import (
	"context"
	"errors"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/quirelog/quire/client"
)

// servesKafka reports whether a released program has the Kafka port.
func servesKafka(t *testing.T, program string) bool {
	t.Helper()
	help, err := exec.CommandContext(t.Context(), program, "serve", "--help").Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.Contains(string(help), "--kafka")
}

// kafkaLoad has an idempotent producer for each partition of a topic, each with another codec, and a consumer group that
// commits what it has read. A record's value starts with its offset. The methods do nothing on a nil kafkaLoad.
type kafkaLoad struct {
	t         *testing.T
	brokers   []string
	stop      context.CancelFunc
	producing sync.WaitGroup
	// acknowledged and committed hold the next offset of each partition.
	acknowledged, committed [len(kafkaCodecs)]atomic.Int64
}

const kafkaTopic = "clicks"

var kafkaCodecs = [...]func() kgo.CompressionCodec{kgo.NoCompression, kgo.Lz4Compression, kgo.ZstdCompression}

func startKafkaLoad(c *cluster, t *testing.T) *kafkaLoad {
	t.Helper()
	settings := map[string]string{"partitions": strconv.Itoa(len(kafkaCodecs))}
	if _, err := c.dial().Admin().CreateTopic(t.Context(), kafkaTopic, client.TopicConfig{Settings: settings}); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	l := &kafkaLoad{t: t, stop: stop}
	for _, m := range c.nodes {
		l.brokers = append(l.brokers, m.kafka)
	}
	for p, codec := range kafkaCodecs {
		producer := l.dial(kgo.ProducerBatchCompression(codec()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		l.producing.Go(func() { l.produce(ctx, producer, int32(p)) })
	}
	consumer := l.dial(kgo.ConsumerGroup("analytics"), kgo.ConsumeTopics(kafkaTopic), kgo.DisableAutoCommit())
	var consuming sync.WaitGroup
	consuming.Go(func() { l.consume(consumer) })
	t.Cleanup(func() {
		l.producing.Wait()
		consuming.Wait()
	})
	return l
}

func (l *kafkaLoad) dial(opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(l.brokers...), kgo.MetadataMinAge(100*time.Millisecond))...)
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(c.Close)
	return c
}

func kafkaValue(offset int64) string {
	return strconv.FormatInt(offset, 10) + strings.Repeat(" click", 20)
}

func (l *kafkaLoad) produce(ctx context.Context, producer *kgo.Client, partition int32) {
	for next := &l.acknowledged[partition]; ctx.Err() == nil; {
		records := make([]*kgo.Record, 10)
		for i := range records {
			records[i] = &kgo.Record{Topic: kafkaTopic, Partition: partition, Value: []byte(kafkaValue(next.Load() + int64(i)))}
		}
		if err := producer.ProduceSync(l.t.Context(), records...).FirstErr(); err != nil {
			l.t.Errorf("producing to partition %d: %v", partition, err)
			return
		}
		next.Add(int64(len(records)))
	}
}

// consume runs until the test ends. After a rebalance it may receive records again, but none that it has committed.
func (l *kafkaLoad) consume(consumer *kgo.Client) {
	var read [len(kafkaCodecs)]int64
	for ctx := l.t.Context(); ctx.Err() == nil; {
		records := consumer.PollFetches(ctx).Records() // the client recovers from errors, or awaitProgress fails
		for _, r := range records {
			if committed := l.committed[r.Partition].Load(); r.Offset > read[r.Partition] || r.Offset < committed {
				l.t.Errorf("partition %d delivered offset %d after %d records, of which %d were committed", r.Partition, r.Offset, read[r.Partition], committed)
				return
			}
			read[r.Partition] = r.Offset + 1
		}
		if l.checkValues(records) && consumer.CommitRecords(ctx, records...) == nil {
			for _, r := range records {
				l.committed[r.Partition].Store(r.Offset + 1)
			}
		}
	}
}

// checkValues reports whether no record was lost, duplicated or reordered.
func (l *kafkaLoad) checkValues(records []*kgo.Record) bool {
	for _, r := range records {
		if string(r.Value) != kafkaValue(r.Offset) {
			l.t.Errorf("partition %d has %.12q at offset %d", r.Partition, r.Value, r.Offset)
			return false
		}
	}
	return true
}

// awaitProgress waits until the group has committed new records in every partition.
func (l *kafkaLoad) awaitProgress() {
	if l == nil {
		return
	}
	l.t.Helper()
	for p := range kafkaCodecs {
		before := l.acknowledged[p].Load()
		eventually(l.t, "Kafka clients make progress", func() bool { return l.committed[p].Load() > before })
	}
}

// check stops the producers, and reads all their records again, which the old and the new release have stored.
func (l *kafkaLoad) check() {
	if l == nil {
		return
	}
	l.t.Helper()
	l.stop()
	l.producing.Wait()
	var left int64
	for p := range kafkaCodecs {
		left += l.acknowledged[p].Load()
	}
	ctx, cancel := context.WithTimeoutCause(l.t.Context(), waitTimeout, errors.New("acknowledged records are missing"))
	defer cancel()
	for reader := l.dial(kgo.ConsumeTopics(kafkaTopic)); left > 0; {
		records := reader.PollFetches(ctx).Records()
		if left -= int64(len(records)); ctx.Err() != nil || left < 0 || !l.checkValues(records) {
			l.t.Fatalf("%d Kafka records remain to be read: %v", left, context.Cause(ctx))
		}
	}
}
