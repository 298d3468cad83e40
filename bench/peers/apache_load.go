package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
)

// removalTimeout limits the wait for brokers to remove the files of a deleted topic.
const removalTimeout = 3 * time.Second

// eventResult holds the figures of one run of an eventShape.
type eventResult struct {
	write, read sample
	// compiling is the part of the two samples' CPU time that JVMs spent in their compilers.
	compiling time.Duration
}

func (r eventResult) writeCPU() float64 { return r.write.cpuMicrosPerOp() }
func (r eventResult) readCPU() float64  { return r.read.cpuMicrosPerOp() }

// eventLoad is one run of a shape against Kafka or Quire, on a topic of its own.
type eventLoad struct {
	eventShape
	brokers deployment
	events  *eventSeries
	topic   string
	configs map[string]string
	sent    atomic.Int64
	result  eventResult
}

// promptRetries keeps a client from waiting for seconds after it has asked for a topic that was not ready.
func promptRetries() []kgo.Opt {
	const interval = 100 * time.Millisecond
	return []kgo.Opt{kgo.MetadataMinAge(interval), kgo.RetryBackoffFn(func(int) time.Duration { return interval })}
}

// run writes to a new topic for the given time, reads all records back, and deletes the topic.
func (s eventShape) run(ctx context.Context, brokers deployment, events *eventSeries, d time.Duration) (eventResult, error) {
	l := &eventLoad{eventShape: s, brokers: brokers, events: events}
	return l.onNewTopic(ctx, d, l.write, l.readBack)
}

// onNewTopic calls write and read between the creation of a topic and its deletion.
func (l *eventLoad) onNewTopic(
	ctx context.Context, d time.Duration, write func(context.Context, time.Duration) error, read func(context.Context, *kafkaLog) error,
) (eventResult, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*d+startTimeout)
	defer cancel()
	l.topic = "events-" + rand.Text()[:8]
	admin, err := l.brokers.dialKafka(ctx, l.topic, promptRetries()...)
	if err != nil {
		return l.result, err
	}
	if err := l.createTopic(ctx, admin); err != nil {
		return l.result, fmt.Errorf("create the topic: %w", err)
	}
	if err := write(ctx, d); err != nil {
		return l.result, fmt.Errorf("write: %w", err)
	}
	if err := read(ctx, admin); err != nil {
		return l.result, fmt.Errorf("read: %w", err)
	}
	return l.result, l.deleteTopic(ctx, admin)
}

// createTopic returns once every partition has a leader.
func (l *eventLoad) createTopic(ctx context.Context, admin *kafkaLog) error {
	topic := kmsg.CreateTopicsRequestTopic{Topic: l.topic, NumPartitions: int32(l.partitions), ReplicationFactor: int16(len(l.brokers))}
	if l.synced {
		topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "flush.messages", Value: kmsg.StringPtr("1")}}
	}
	for name, value := range l.configs {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(ctx, admin.client)
	if err == nil {
		err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	}
	if err != nil {
		return err
	}
	return poll(ctx, func() error {
		_, err := admin.count(ctx, l.partitions)
		return err
	})
}

// deleteTopic waits until the brokers have removed files and then stopped doing so. The next run would otherwise share
// the machine with that work.
func (l *eventLoad) deleteTopic(ctx context.Context, admin *kafkaLog) error {
	before := l.brokers.countFiles()
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TopicNames, req.Topics = []string{l.topic}, []kmsg.DeleteTopicsRequestTopic{{Topic: &l.topic}}
	resp, err := req.RequestWith(ctx, admin.client)
	if err == nil {
		err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("delete the topic: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, removalTimeout)
	defer cancel()
	files := before
	_ = poll(ctx, func() error { // a broker is free to keep its files for longer
		previous := files
		if files = l.brokers.countFiles(); files != previous || before-files < l.partitions*len(l.brokers)*3/4 {
			return errors.New("files remain")
		}
		return nil
	})
	return nil
}

func (d deployment) countFiles() (files int) {
	for _, n := range d {
		_ = filepath.WalkDir(n.dir, func(string, fs.DirEntry, error) error { // files vanish during the walk
			files++
			return nil
		})
	}
	return files
}

// next returns the next record of the series.
func (l *eventLoad) next() *kgo.Record {
	key, value := l.events.at(int(l.sent.Add(1) - 1))
	return &kgo.Record{Topic: l.topic, Key: key, Value: value}
}

// write measures the producers, after they have opened their connections and the partitions.
func (l *eventLoad) write(ctx context.Context, d time.Duration) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	opts := append(promptRetries(), kgo.ProducerBatchCompression(l.codec))
	if l.writers > 0 {
		opts = append(opts, kgo.ProducerLinger(0))
	}
	producers := make([]*kafkaLog, max(1, l.writers))
	for i := range producers {
		if producers[i], err = l.brokers.dialKafka(ctx, l.topic, opts...); err != nil {
			return err
		}
	}
	onAll := func(f func(*kafkaLog) error) error {
		var running errgroup.Group
		for _, p := range producers {
			running.Go(func() error { return errors.Join(f(p), p.flush(ctx)) })
		}
		return running.Wait()
	}
	if err := onAll(func(p *kafkaLog) error { return l.send(ctx, p, 10*l.partitions) }); err != nil {
		return err
	}
	l.result.write, err = l.measure(func() (int, error) {
		before, start := l.sent.Load(), time.Now()
		err := onAll(func(p *kafkaLog) error {
			for {
				if err := l.step(ctx, p); err != nil || time.Since(start) >= d {
					return err
				}
			}
		})
		return int(l.sent.Load() - before), err
	})
	return err
}

// step writes a single record and waits for it, or buffers records for batches.
func (l *eventLoad) step(ctx context.Context, p *kafkaLog) error {
	if l.writers > 0 {
		return p.client.ProduceSync(ctx, l.next()).FirstErr()
	}
	return l.send(ctx, p, recordsPerStep)
}

func (l *eventLoad) send(ctx context.Context, p *kafkaLog, n int) error {
	for range n {
		p.client.Produce(ctx, l.next(), p.done)
	}
	return ctx.Err()
}

// readBack measures a replay, and returns an error unless the topic has exactly the records that were sent.
func (l *eventLoad) readBack(ctx context.Context, admin *kafkaLog) error {
	sent := int(l.sent.Load())
	stored, err := admin.count(ctx, l.partitions)
	if err != nil {
		return err
	}
	if stored != sent {
		return fmt.Errorf("%d records were acknowledged, but the topic has %d", sent, stored)
	}
	return l.replay(ctx, kgo.FetchIsolationLevel(kgo.ReadUncommitted()))
}

// replay measures a consumer, and returns an error unless its first records are those that were sent.
func (l *eventLoad) replay(ctx context.Context, isolation kgo.Opt) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	sent := int(l.sent.Load())
	c, err := l.brokers.dialKafka(ctx, l.topic, append(promptRetries(), isolation, kgo.FetchMaxWait(50*time.Millisecond))...)
	if err != nil {
		return err
	}
	var digest uint64
	l.result.read, err = l.measure(func() (int, error) {
		return sent, c.replayRecords(ctx, sent, func(r *kgo.Record) error {
			digest += l.events.hash(r.Key, r.Value)
			return nil
		})
	})
	if err == nil && digest != l.events.digest(sent) {
		err = errors.New("the records differ from those that were written")
	}
	return err
}

// measure calls run, which returns a number of records. It first flushes the page cache, so that no phase pays for the
// unsynced writes of an earlier one.
func (l *eventLoad) measure(run func() (int, error)) (s sample, err error) {
	syscall.Sync()
	cpuBefore, compilingBefore, err := l.brokers.cpuTime()
	if err != nil {
		return s, err
	}
	start := time.Now()
	if s.requests, err = run(); err != nil {
		return s, err
	}
	s.elapsed = time.Since(start)
	cpu, compiling, err := l.brokers.cpuTime()
	s.cpu = cpu - cpuBefore
	l.result.compiling += compiling - compilingBefore
	return s, err
}
