//go:build simruntime

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/quirelog/quire/record"
)

const (
	kafkaPartitions = 3
	// kafkaSession is the session and rebalance timeout of the group's members.
	kafkaSession = 6 * time.Second
)

// kafkaPlace is where a record is for Kafka clients.
type kafkaPlace struct {
	partition int32
	offset    int64
}

// partitionedLog knows which record each response has reported at each offset.
type partitionedLog struct {
	*logModel
	records map[kafkaPlace]int
	places  map[int]kafkaPlace
}

// kafkaWorkload runs franz-go's idempotent producers, a consumer and a group, beside a native writer and reader.
func kafkaWorkload(w *world) {
	settings := []string{fmt.Sprint("partitions=", kafkaPartitions)}
	if chance(3) {
		settings = append(settings, "local-bytes=1", "segment-age=5s")
	}
	l := &partitionedLog{w.emptyLog("kafka", settings...), map[kafkaPlace]int{}, map[int]kafkaPlace{}}
	for i := range 2 {
		l.produce(w.slowActor(fmt.Sprint("kafka-producer", i)))
	}
	native := w.actor("kafka-native")
	w.repeat(func(ctx context.Context) { l.write(ctx, native, l.next()) })
	l.follow(w.slowActor("kafka-consumer"))
	(&kafkaGroup{partitionedLog: l, name: "g", consumed: map[kafkaPlace]bool{}, floor: map[int32]int64{}}).run()
	dashboard := w.kafkaClient("kafka-dashboard")
	w.finally("kafka-sizes", func(ctx context.Context) error { return dashboard.expectSizes(ctx, l.topic) })
	w.finalChecks = append(w.finalChecks, func() { l.replay(l.topic, false) })
}

// place checks that a record has only one place, and a place only one record.
func (l *partitionedLog) place(who string, r *kgo.Record) {
	at, n := kafkaPlace{r.Partition, r.Offset}, number(r.Value)
	if other, ok := l.records[at]; ok && other != n {
		l.w.failf("kafka-offsets", "%s has record %d at %v, where others had record %d", who, n, at, other)
	}
	if other, ok := l.places[n]; ok && other != at {
		l.w.failf("kafka-offsets", "%s has record %d at %v, which others had at %v", who, n, at, other)
	}
	l.records[at], l.places[n] = n, at
}

// produce sends records without waiting for the earlier ones, so that several batches are in flight. franz-go retries them
// for as long as it takes.
func (l *partitionedLog) produce(a *actor) {
	codec := pick(kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression())
	c := l.w.kafkaClient(a.name, kgo.DefaultProduceTopic(l.topic), kgo.ProducerBatchCompression(codec), kgo.ProducerLinger(0),
		kgo.UnknownTopicRetries(-1), kgo.StopProducerOnDataLossDetected())
	l.w.repeat(func(ctx context.Context) {
		for range 1 + rand.N(4) {
			r := record.Record{Key: fmt.Append(nil, a.name, "-", rand.N(8)), Value: l.next().Value}
			c.Produce(l.w.ctx, &kgo.Record{Key: r.Key, Value: r.Value}, func(sent *kgo.Record, err error) {
				if l.written(a, r, kafkaStatus(err)) {
					l.place(a.name, sent)
				}
			})
			time.Sleep(rand.N(2 * l.w.latency))
		}
		_ = c.Flush(ctx) // the callbacks have the outcomes
	})
	l.w.finally("kafka-flush", c.Flush)
}

// follow reads all partitions from their start. Their offsets must have no gaps.
func (l *partitionedLog) follow(a *actor) {
	c := l.w.kafkaClient(a.name, kgo.ConsumeTopics(l.topic), kgo.ConsumeStartOffset(kgo.NewOffset().At(0)), kgo.ConsumeResetOffset(kgo.NoResetOffset()))
	v, next := l.view(a.name), map[int32]int64{}
	l.w.poll(func(ctx context.Context) {
		for _, r := range pollKafka(ctx, a, c) {
			if r.Offset != next[r.Partition] {
				l.w.failf("kafka-offsets", "%s got offset %d of partition %d, want %d", a.name, r.Offset, r.Partition, next[r.Partition])
			}
			next[r.Partition] = r.Offset + 1
			l.place(a.name, r)
			v.add(record.Record{Key: r.Key, Value: r.Value})
			a.note(nil)
		}
	})
	l.w.finally("kafka-incomplete", v.complete)
}

// pollKafka waits for records, and checks the errors that come with them.
func pollKafka(ctx context.Context, a *actor, c kafkaClient) []*kgo.Record {
	fetches := c.PollFetches(ctx)
	fetches.EachError(func(_ string, _ int32, err error) { a.failed(kafkaStatus(err)) })
	return fetches.Records()
}

// kafkaGroup is a consumer group whose members come and go, and commit what they have polled.
type kafkaGroup struct {
	*partitionedLog
	name     string
	consumed map[kafkaPlace]bool
	// floor holds the highest offset that a response has reported as committed.
	floor map[int32]int64
}

func (g *kafkaGroup) run() {
	w, a := g.w, g.w.slowActor("kafka-members")
	a.timeout += 2 * kafkaSession // a rebalance may have to wait for a member, and then for the next that it has cut off
	balancer, static := pick(kgo.RangeBalancer(), kgo.CooperativeStickyBalancer()), chance(3)
	for i := range 3 {
		opts := []kgo.Opt{
			kgo.ConsumerGroup(g.name), kgo.ConsumeTopics(g.topic), kgo.Balancers(balancer), kgo.DisableAutoCommit(),
			kgo.SessionTimeout(kafkaSession), kgo.RebalanceTimeout(kafkaSession), kgo.HeartbeatInterval(time.Second),
			kgo.ConsumeStartOffset(kgo.NewOffset().AtStart()), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		}
		if static {
			opts = append(opts, kgo.InstanceID(fmt.Sprint("instance", i)))
		}
		w.consume(a.name, i > 0, func(ctx context.Context) error {
			c := w.dialKafka(a.name, opts...)
			defer c.Client.Close()
			for w.pause(ctx) {
				g.work(ctx, a, c)
			}
			return nil
		})
	}
	monitor := w.kafkaClient("kafka-monitor")
	w.poll(func(ctx context.Context) { _, _ = g.fetchOffsets(ctx, monitor) }) // a failure only costs a sample
	w.finally("kafka-group", func(ctx context.Context) error {
		return errors.Join(g.expectFinished(ctx, monitor), monitor.expectStable(ctx, g.name, kafkaPartitions))
	})
}

// work polls once, and commits.
func (g *kafkaGroup) work(ctx context.Context, a *actor, c kafkaClient) {
	polling, cancel := context.WithTimeout(ctx, maxPause) // so that a failed commit is repeated without new records
	records := pollKafka(polling, a, c)
	cancel()
	for _, r := range records {
		g.place(a.name, r)
		g.consumed[kafkaPlace{r.Partition, r.Offset}] = true
	}
	if a.failed(kafkaStatus(c.CommitUncommittedOffsets(ctx))) {
		return
	}
	for partition, at := range c.CommittedOffsets()[g.topic] {
		g.floor[partition] = max(g.floor[partition], at.Offset)
	}
	if len(records) > 0 {
		a.note(nil)
	}
}

// fetchOffsets returns the committed offsets. None may be below an earlier response, or beyond a record that no member has polled.
func (g *kafkaGroup) fetchOffsets(ctx context.Context, c kafkaClient) (map[int32]int64, error) {
	before := maps.Clone(g.floor)
	offsets, err := c.committed(ctx, g.name, g.topic)
	for partition := int32(0); err == nil && partition < kafkaPartitions; partition++ {
		now := offsets[partition]
		if now < before[partition] {
			g.w.failf("kafka-commit-lost", "the offset of partition %d went from %d to %d", partition, before[partition], now)
		}
		for offset := range now {
			if !g.consumed[kafkaPlace{partition, offset}] {
				g.w.failf("kafka-skipped", "partition %d is committed up to %d, but no member got offset %d", partition, now, offset)
			}
		}
		g.floor[partition] = max(g.floor[partition], now)
	}
	return offsets, err
}

// expectFinished returns an error unless the group has committed every record that any client has seen.
func (g *kafkaGroup) expectFinished(ctx context.Context, c kafkaClient) error {
	offsets, err := g.fetchOffsets(ctx, c)
	for at := range g.records {
		if err == nil && at.offset >= offsets[at.partition] {
			err = fmt.Errorf("the group has committed %v, but there is a record at %v", offsets, at)
		}
	}
	return err
}
