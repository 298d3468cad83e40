//go:build simruntime

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/testing/kafkatest"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// kafkaTimeout is how long franz-go waits for a connection, and for a response beyond the time that its request allows. The
// default of 10 s would hide the brokers' stalls behind the client's.
const kafkaTimeout = 2 * time.Second

// kafkaClient is franz-go on the simulated network.
type kafkaClient struct{ *kgo.Client }

func (c kafkaClient) Close() error {
	c.Client.Close()
	return nil
}

// dialKafka returns a client that knows all brokers. The caller must close it.
func (w *world) dialKafka(host string, opts ...kgo.Opt) kafkaClient {
	c, err := kgo.NewClient(w.kafkaOptions(host, opts...)...)
	w.must(err)
	return kafkaClient{c}
}

func (w *world) kafkaOptions(host string, opts ...kgo.Opt) []kgo.Opt {
	seeds := w.addresses(kafkaPort)
	rand.Shuffle(len(seeds), func(i, j int) { seeds[i], seeds[j] = seeds[j], seeds[i] })
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, kafkaTimeout)
		defer cancel()
		return (&endpoint{net: w.net, host: host}).dial(ctx, network, addr)
	}
	defaults := []kgo.Opt{
		kgo.SeedBrokers(seeds...), kgo.Dialer(dial), kgo.WithLogger(kafkaLog{w, host}), kgo.DisableClientMetrics(), kafkatest.WithDecompressor(),
		kgo.RequestTimeoutOverhead(kafkaTimeout), kgo.ProduceRequestTimeout(kafkaTimeout), kgo.FetchMaxWait(kafkaTimeout),
		kgo.MetadataMinAge(500 * time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 250 * time.Millisecond }),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
	}
	return append(defaults, opts...)
}

// kafkaClient is like dialKafka for a client that is closed with the others.
func (w *world) kafkaClient(host string, opts ...kgo.Opt) kafkaClient {
	c := w.dialKafka(host, opts...)
	w.clients = append(w.clients, c)
	return c
}

// kafkaLog passes franz-go's messages to the trace.
type kafkaLog struct {
	w    *world
	host string
}

func (kafkaLog) Level() kgo.LogLevel { return kgo.LogLevelInfo }

func (l kafkaLog) Log(_ kgo.LogLevel, msg string, pairs ...any) {
	l.w.logf("%s: %s %v", l.host, msg, pairs)
}

// kafkaStatus converts an error of franz-go to a status that actor.note accepts only if a fault can explain it.
func kafkaStatus(err error) error {
	if err == nil {
		return nil
	}
	code, ok := errors.AsType[*kerr.Error](err)
	rebalanced := code == kerr.RebalanceInProgress || code == kerr.IllegalGeneration || code == kerr.UnknownMemberID || code == kerr.FencedInstanceID ||
		code == kerr.FencedMemberEpoch || code == kerr.StaleMemberEpoch || code == kerr.UnreleasedInstanceID
	if _, lost := errors.AsType[*kgo.ErrDataLoss](err); lost || ok && !code.Retriable && !rebalanced {
		return status.New(status.Internal, "%v", err)
	}
	return status.New(status.Timeout, "%v", err)
}

func toKafka(r record.Record, partition int32) *kgo.Record {
	converted := &kgo.Record{Key: r.Key, Value: r.Value, Timestamp: r.Time, Partition: partition}
	for _, h := range r.Headers {
		converted.Headers = append(converted.Headers, kgo.RecordHeader(h))
	}
	return converted
}

func fromKafka(r *kgo.Record) record.Record {
	converted := record.Record{Key: r.Key, Value: r.Value, Time: r.Timestamp, Deleted: r.Value == nil}
	for _, h := range r.Headers {
		converted.Headers = append(converted.Headers, record.Header(h))
	}
	return converted
}

// With these timestamps, ListOffsets asks for the end of a partition, and for its first record with the highest time.
const latestOffset, highestTime = -1, -3

// offsetAt returns the offset of a partition's first record whose time is at least the timestamp, or -1 if there is none.
func (c kafkaClient) offsetAt(ctx context.Context, topic string, partition int32, timestamp int64) (int64, error) {
	return c.listOffset(ctx, topic, partition, timestamp, readUncommitted)
}

const readUncommitted, readCommitted = 0, 1

// expectStableEnd returns an error unless the stable offset of each partition has reached its end.
func (c kafkaClient) expectStableEnd(ctx context.Context, topic string) error {
	resp, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}).RequestWith(ctx, c)
	if err != nil {
		return err
	}
	for _, p := range resp.Topics[0].Partitions {
		end, endErr := c.offsetAt(ctx, topic, p.Partition, latestOffset)
		stable, err := c.listOffset(ctx, topic, p.Partition, latestOffset, readCommitted)
		if err := errors.Join(endErr, err); err != nil || stable < end {
			return fmt.Errorf("partition %d of %s is stable up to %d of %d, error %v", p.Partition, topic, stable, end, err)
		}
	}
	return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

func (c kafkaClient) listOffset(ctx context.Context, topic string, partition int32, timestamp int64, isolation int8) (int64, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.IsolationLevel = isolation
	req.Topics = []kmsg.ListOffsetsRequestTopic{{
		Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: partition, Timestamp: timestamp, CurrentLeaderEpoch: -1}},
	}}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return 0, err
	}
	result := resp.Topics[0].Partitions[0]
	return result.Offset, kerr.ErrorForCode(result.ErrorCode)
}

// committed returns a group's offset in each partition of a topic that has one.
func (c kafkaClient) committed(ctx context.Context, group, topic string) (map[int32]int64, error) {
	resp, err := (&kmsg.OffsetFetchRequest{Group: group, RequireStable: true}).RequestWith(ctx, c)
	if err != nil {
		_, _ = kmsg.NewPtrMetadataRequest().RequestWith(ctx, c) // or franz-go keeps asking a coordinator that has left the cluster
		return nil, err
	}
	offsets, err := map[int32]int64{}, kerr.ErrorForCode(resp.ErrorCode)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode)); t.Topic == topic && p.Offset >= 0 {
				offsets[p.Partition] = p.Offset
			}
		}
	}
	return offsets, err
}

// expectStable returns an error unless a group has finished its rebalance, and has assigned each of its topic's partitions once.
func (c kafkaClient) expectStable(ctx context.Context, group string, partitions int) error {
	resp, err := (&kmsg.DescribeGroupsRequest{Groups: []string{group}}).RequestWith(ctx, c)
	if err != nil {
		return err
	}
	g, owners, assigned := resp.Groups[0], map[int32]bool{}, 0
	for _, m := range g.Members {
		var assignment kmsg.ConsumerMemberAssignment
		_ = assignment.ReadFrom(m.MemberAssignment) // it is empty during a rebalance
		for _, t := range assignment.Topics {
			for _, p := range t.Partitions {
				owners[p], assigned = true, assigned+1
			}
		}
	}
	if g.State != "Stable" || len(owners) != partitions || assigned != partitions {
		return fmt.Errorf("group %s is %q with error %d, and has %d assignments of %d partitions", group, g.State, g.ErrorCode, assigned, len(owners))
	}
	return nil
}

// expectReconciled is like expectStable for a group in which the broker assigns the partitions.
func (c kafkaClient) expectReconciled(ctx context.Context, group string, partitions int) error {
	resp, err := (&kmsg.ConsumerGroupDescribeRequest{Groups: []string{group}}).RequestWith(ctx, c)
	if err != nil {
		return err
	}
	g, assigned := resp.Groups[0], []int32{}
	for _, m := range g.Members {
		for _, t := range m.Assignment.TopicPartitions {
			assigned = append(assigned, t.Partitions...)
		}
	}
	if g.State != "Stable" || len(assigned) != partitions || len(slices.Compact(slices.Sorted(slices.Values(assigned)))) != partitions {
		return fmt.Errorf("group %s is %q with error %d, and has assigned %v of %d partitions", group, g.State, g.ErrorCode, assigned, partitions)
	}
	return nil
}

// expectSizes returns an error unless all replicas of each partition of a topic report the same size.
func (c kafkaClient) expectSizes(ctx context.Context, topic string) error {
	if _, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c); err != nil { // to forget the nodes that have left
		return err
	}
	sizes := map[int32]int64{}
	for _, shard := range c.RequestSharded(ctx, kmsg.NewPtrDescribeLogDirsRequest()) {
		if shard.Err != nil {
			return shard.Err
		}
		for _, dir := range shard.Resp.(*kmsg.DescribeLogDirsResponse).Dirs {
			for _, t := range dir.Topics {
				for _, p := range t.Partitions {
					if other, ok := sizes[p.Partition]; t.Topic == topic && ok && other != p.Size {
						return fmt.Errorf("node %d reports %d bytes in partition %d, and another node %d", shard.Meta.NodeID, p.Size, p.Partition, other)
					} else if t.Topic == topic {
						sizes[p.Partition] = p.Size
					}
				}
			}
		}
	}
	if len(sizes) == 0 {
		return errors.New("no node reports a partition")
	}
	return nil
}
