package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"hash/maphash"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
)

// extraKey is the key of the records that follow an updateSeries in its log.
const extraKey = "extra"

// updateSeries assigns keys to the offsets of a log. It begins with each key once.
type updateSeries struct {
	keys, records int
	// cyclic repeats the keys in order. Otherwise they are drawn uniformly, so that their last values lie in many batches.
	cyclic bool
}

// updateLog is a topic of Quire or Kafka whose only partition begins with an updateSeries.
type updateLog struct {
	eventLoad
	updateSeries
	kafka *kafkaLog
	// native is nil if the broker is Apache Kafka.
	native *client.Admin
	erased map[int]bool
}

// loadLog creates a topic and writes the series to it. Its clients close when ctx is done.
func (f *forgetRun) loadLog(ctx context.Context, d deployment, s updateSeries, configs map[string]string) (l *updateLog, err error) {
	l = &updateLog{
		eventLoad:    eventLoad{eventShape: eventShape{partitions: 1}, brokers: d, events: f.events, topic: "updates-" + rand.Text()[:8], configs: configs},
		updateSeries: s, erased: map[int]bool{},
	}
	if addr, isQuire := d[0].addrs[protocolNative]; isQuire {
		c, err := client.Dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { _ = c.Close() })
		l.native = c.Admin()
	}
	if l.kafka, err = l.dial(ctx); err != nil {
		return nil, err
	}
	if err := l.createTopic(ctx, l.kafka); err != nil {
		return nil, fmt.Errorf("create the topic: %w", err)
	}
	for i := 0; i < s.records && ctx.Err() == nil; i++ {
		l.kafka.client.Produce(ctx, l.recordAt(i), l.kafka.done)
	}
	return l, l.kafka.flush(ctx)
}

func (l *updateLog) dial(ctx context.Context, opts ...kgo.Opt) (*kafkaLog, error) {
	opts = append(opts, kgo.ProducerBatchCompression(kgo.Lz4Compression()))
	return l.brokers.dialKafka(ctx, l.topic, append(opts, promptRetries()...)...)
}

func (l *updateLog) keyAt(offset int) int {
	if l.cyclic || offset < l.keys {
		return offset % l.keys
	}
	return int(maphash.Comparable(l.events.seed, offset) % uint64(l.keys))
}

func (l *updateLog) recordAt(offset int) *kgo.Record {
	_, value := l.events.at(offset)
	return &kgo.Record{Topic: l.topic, Key: l.events.keys[l.keyAt(offset)], Value: value}
}

// extraRecord returns the i-th record after the series.
func (l *updateLog) extraRecord(i int) *kgo.Record {
	_, value := l.events.at(i)
	return &kgo.Record{Topic: l.topic, Key: []byte(extraKey), Value: value}
}

// alter sets Kafka configs of the topic.
func (l *updateLog) alter(ctx context.Context, configs map[string]string) error {
	topic := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: l.topic}
	for name, value := range configs {
		topic.Configs = append(topic.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = append(req.Resources, topic)
	resp, err := req.RequestWith(ctx, l.kafka.client)
	if err == nil {
		err = kerr.ErrorForCode(resp.Resources[0].ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("set %v: %w", configs, err)
	}
	return nil
}

// readSeries passes the remaining records of the series to visit. It appends a record to find their end.
func (l *updateLog) readSeries(ctx context.Context, visit func(*kgo.Record) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := l.kafka.client.ProduceSync(ctx, l.extraRecord(0)).FirstErr(); err != nil {
		return err
	}
	c, err := l.dial(ctx, kgo.ConsumeTopics(l.topic), kgo.FetchMaxWait(50*time.Millisecond))
	if err != nil {
		return err
	}
	for {
		fetches := c.client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for r := range fetches.RecordsAll() {
			if string(r.Key) == extraKey {
				return nil
			}
			if err := visit(r); err != nil {
				return err
			}
		}
	}
}

// verify returns the number of remaining records. Each must be the one that was written at its offset. An erased key must have none,
// and every other key its last.
func (l *updateLog) verify(ctx context.Context) (remaining int, err error) {
	ends := make([]int, l.keys) // the offset after each key's last remaining record
	err = l.readSeries(ctx, func(r *kgo.Record) error {
		offset := int(r.Offset)
		if want := l.recordAt(offset); offset >= l.records || !bytes.Equal(r.Key, want.Key) || !bytes.Equal(r.Value, want.Value) {
			return fmt.Errorf("the record at offset %d differs from the one that was written", offset)
		}
		if l.erased[l.keyAt(offset)] {
			return fmt.Errorf("an erased key remains at offset %d", offset)
		}
		ends[l.keyAt(offset)] = offset + 1
		remaining++
		return nil
	})
	for offset := 0; offset < l.records && err == nil; offset++ {
		if key := l.keyAt(offset); offset >= ends[key] && !l.erased[key] {
			err = fmt.Errorf("key %d has lost its last value", key)
		}
	}
	return remaining, err
}

// verifyAndDelete deletes the topic if it passes verify with the given number of records.
func (l *updateLog) verifyAndDelete(ctx context.Context, want int) error {
	remaining, err := l.verify(ctx)
	if err != nil {
		return err
	}
	if remaining != want {
		return fmt.Errorf("%d of %d records remain, want %d", remaining, l.records, want)
	}
	return l.deleteTopic(ctx, l.kafka)
}
