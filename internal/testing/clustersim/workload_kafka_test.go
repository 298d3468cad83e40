//go:build simruntime

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/feature"
)

// kafkaSession is the session and rebalance timeout of a group's members.
const kafkaSession = 6 * time.Second

// brokerSession is the session timeout, and one heartbeat, of a group in which the broker assigns the partitions.
const brokerSession = 50 * time.Second

// kafkaPlace is where a record is for Kafka clients.
type kafkaPlace struct {
	partition int32
	offset    int64
}

// partitionedLog knows which record each response has reported at each offset.
type partitionedLog struct {
	*logModel
	partitions int // zero for an elastic topic
	records    map[kafkaPlace]int
	grows      bool
}

func newPartitionedLog(l *logModel, partitions int) *partitionedLog {
	return &partitionedLog{logModel: l, partitions: partitions, records: map[kafkaPlace]int{}}
}

// place checks that a record has only one place, in the partition of its key, and a place only one record.
func (l *partitionedLog) place(who string, n int, at kafkaPlace) {
	if err := l.rejected[n]; err != nil {
		l.w.failf("false-rejection", "%s has record %d at %v, which failed with %v", who, n, at, err)
	}
	if other, ok := l.records[at]; ok && other != n {
		l.w.failf("kafka-offsets", "%s has record %d at %v, where others had record %d", who, n, at, other)
	}
	if other, ok := l.places[n]; ok && other != at {
		l.w.failf("kafka-offsets", "%s has record %d at %v, which others had at %v", who, n, at, other)
	}
	if sent, ok := l.writes[n]; ok && sent.partition != unknownPartition && sent.partition != at.partition && (sent.pinned || !l.spansGrowth(n, n)) {
		l.w.failf("kafka-partition", "%s has record %d at %v, want partition %d", who, n, at, sent.partition)
	}
	l.records[at], l.places[n] = n, at
}

// mayBeHole reports whether a consumer may get no record at a place. If no client has seen one there, only the checks of completeness
// can tell.
func (l *partitionedLog) mayBeHole(at kafkaPlace) bool {
	n, known := l.records[at]
	return l.hasHoles() && (!known || l.mayBeGone(n))
}

// kafkaTrimWorkload trims a partitioned topic under idempotent producers. Each record must have been stored once.
func kafkaTrimWorkload(w *world) {
	t := traits{"partitions", pick(namesOf(kafkaCodecs)...)}
	for _, name := range []string{"compaction", "erasure", "more-partitions", "kafka-transactions"} {
		if chance(2) && w.firstLevel() == feature.Latest && !slices.Contains(splitList(*without), name) {
			t = append(t, name)
		}
	}
	m := w.newMix("ktrim", t, pick(nil, []string{"local-bytes=1", "segment-age=5s"}, []string{"retention-age=3s"})...)
	m.shortened = true
	for i := range 2 {
		m.runKafkaProducer(fmt.Sprint("ktrim-producer", i))
	}
	m.startWriters()
	admin := w.client("ktrim-trimmer").Admin()
	w.writers.Go(func() {
		for sleep(w.writing, between(200*time.Millisecond, 4*time.Second)) {
			ctx, cancel := context.WithTimeout(w.writing, 10*time.Second)
			_, _ = admin.TrimTopic(ctx, m.topic, client.FromEnd()) // it may fail during a fault
			cancel()
		}
	})
	c := w.kafkaClient("ktrim-ends")
	w.finally("kafka-count", func(ctx context.Context) error {
		var sum int64
		for partition := range int32(m.partitions) {
			end, err := c.offsetAt(ctx, m.topic, partition, latestOffset)
			if sum += end; err != nil {
				return err
			}
		}
		// A client can give up on a record, for example if a broker crashes during its handshake.
		if int(sum) < len(m.acked) || int(sum) > m.sent {
			return fmt.Errorf("the ends add up to %d; %d records were sent and %d acknowledged", sum, m.sent, len(m.acked))
		}
		return nil
	})
}

// kafkaConsumer reads all partitions from their start. It may skip only the offsets of removed records.
type kafkaConsumer struct {
	kafkaClient
	log  *partitionedLog
	view *view
	next map[int32]int64
	from source
}

// mayBeHole also allows for a restore, which aborts the transactions that were open at its cut.
func (c *kafkaConsumer) mayBeHole(at kafkaPlace) bool {
	return c.log.mayBeHole(at) || !c.from.taken.IsZero() && c.log.mayBeOpenAfter(c.log.records[at], c.from.taken)
}

// place also allows for a restored cluster, which appends the effects of the transactions that were unfinished in its backup. In the
// original, other writers may have got those offsets.
func (c *kafkaConsumer) place(n int, at kafkaPlace) {
	if ends := c.from.ends; int(at.partition) >= len(ends) || at.offset < ends[at.partition] {
		c.log.place(c.view.name, n, at)
	} else if !c.log.writes[n].effect {
		c.log.w.failf("kafka-offsets", "%s has record %d at %v, but its backup ends at %d", c.view.name, n, at, ends[at.partition])
	}
}

// newKafkaConsumer returns a consumer that the caller must close.
func (l *partitionedLog) newKafkaConsumer(s source, name string) *kafkaConsumer {
	opts := []kgo.Opt{kgo.ConsumeTopics(s.topic), kgo.ConsumeStartOffset(kgo.NewOffset().At(0)), kgo.ConsumeResetOffset(kgo.NoResetOffset())}
	opts = append(opts, l.metadataAge(), kgo.KeepControlRecords())
	opts = append(opts, s.kafkaOptions()...)
	c := &kafkaConsumer{l.w.dialKafka(name, opts...), l, l.view(name + " of " + s.topic), map[int32]int64{}, s}
	c.view.wholePartitions, c.view.kafka = true, true
	return c
}

func (c *kafkaConsumer) poll(ctx context.Context, a *actor) (records []*kgo.Record) {
	for _, r := range pollKafka(ctx, a, c.kafkaClient) {
		for c.next[r.Partition] < r.Offset && c.mayBeHole(kafkaPlace{r.Partition, c.next[r.Partition]}) {
			c.next[r.Partition]++
		}
		if r.Offset != c.next[r.Partition] {
			a.w.failf("kafka-offsets", "%s got offset %d of partition %d, want %d", c.view.name, r.Offset, r.Partition, c.next[r.Partition])
		}
		c.next[r.Partition] = r.Offset + 1
		if at := (kafkaPlace{r.Partition, r.Offset}); r.Attrs.IsControl() {
			if !c.mayBeHole(at) {
				a.w.failf("kafka-offsets", "%s got a marker in place of the record at %v", c.view.name, at)
			}
			continue
		}
		records = append(records, r)
		c.place(numberOf(fromKafka(r)), kafkaPlace{r.Partition, r.Offset})
		c.view.add(fromKafka(r))
		a.note(nil)
	}
	return records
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

// memberOptions draws the options of a group's members, and allows them the time for a rebalance.
func (m *mix) memberOptions(a *actor, group string) func(member int) []kgo.Opt {
	a.timeout += 2 * kafkaSession // a rebalance may have to wait for a member, and then for the next that it has cut off
	shared := []kgo.Opt{
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(m.topic), kgo.Balancers(pick(kgo.RangeBalancer(), kgo.CooperativeStickyBalancer())),
		kgo.DisableAutoCommit(), kgo.SessionTimeout(kafkaSession), kgo.RebalanceTimeout(kafkaSession), kgo.HeartbeatInterval(time.Second),
		kgo.ConsumeStartOffset(kgo.NewOffset().AtStart()), kgo.ConsumeResetOffset(kgo.NoResetOffset()), m.metadataAge(),
	}
	if m.has("broker-assigns") {
		shared, a.timeout = append(shared, kgo.ServerSideBalancer()), a.timeout+brokerSession
	}
	// A static leader that restarts gets its old assignment, and franz-go then overlooks the partitions that were added meanwhile.
	static := chance(3) && (!m.grows || m.has("broker-assigns"))
	return func(member int) []kgo.Opt {
		if static {
			return append(slices.Clone(shared), kgo.InstanceID(fmt.Sprint("instance", member)))
		}
		return slices.Clone(shared)
	}
}

func (m *mix) runKafkaGroup(name string) {
	g := &kafkaGroup{partitionedLog: m.partitionedLog, name: "g", consumed: map[kafkaPlace]bool{}, floor: map[int32]int64{}}
	w, a := g.w, g.w.slowActor(name)
	opts := m.memberOptions(a, g.name)
	for i := range 3 {
		w.consume(a.name, i > 0, func(ctx context.Context) error {
			c := w.dialKafka(a.name, opts(i)...)
			defer c.Client.Close()
			for w.pause(ctx) {
				g.work(ctx, a, c)
			}
			return nil
		})
	}
	monitor := w.kafkaClient("kafka-monitor")
	w.poll(func(ctx context.Context) { _, _ = g.fetchOffsets(ctx, monitor) }) // a failure only costs a sample
	expectStable := monitor.expectStable
	if m.has("broker-assigns") {
		expectStable = monitor.expectReconciled
	}
	w.finally("kafka-group", func(ctx context.Context) error {
		return errors.Join(g.expectFinished(ctx, monitor), expectStable(ctx, g.name, g.partitions))
	})
}

// work polls once, and commits.
func (g *kafkaGroup) work(ctx context.Context, a *actor, c kafkaClient) {
	polling, cancel := context.WithTimeout(ctx, maxPause) // so that a failed commit is repeated without new records
	records := pollKafka(polling, a, c)
	cancel()
	for _, r := range records {
		g.place(a.name, numberOf(fromKafka(r)), kafkaPlace{r.Partition, r.Offset})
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
	for partition := int32(0); err == nil && int(partition) < g.partitions; partition++ {
		now := offsets[partition]
		if now < before[partition] {
			g.w.failf("kafka-commit-lost", "the offset of partition %d went from %d to %d", partition, before[partition], now)
		}
		for offset := range now {
			if at := (kafkaPlace{partition, offset}); !g.consumed[at] && !g.mayBeHole(at) {
				g.w.failf("kafka-skipped", "partition %d is committed up to %d, but no member got offset %d", partition, now, offset)
			}
		}
		g.floor[partition] = max(g.floor[partition], now)
	}
	return offsets, err
}

// expectFinished returns an error unless the group has committed every record that was acknowledged, or that any client has seen.
func (g *kafkaGroup) expectFinished(ctx context.Context, c kafkaClient) error {
	offsets, err := g.fetchOffsets(ctx, c)
	for _, n := range g.acked {
		if _, placed := g.places[n]; err == nil && !placed && !g.mayBeGone(n) {
			err = fmt.Errorf("no member got record %d", n)
		}
	}
	for at := range g.records {
		if err == nil && at.offset >= offsets[at.partition] && !g.mayBeHole(at) {
			err = fmt.Errorf("the group has committed %v, but there is a record at %v", offsets, at)
		}
	}
	return err
}
