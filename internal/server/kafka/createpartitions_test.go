package kafka_test

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// growth returns a request for count partitions, which assigns one new partition to each of the given nodes.
func growth(topic string, count int32, nodes ...int32) *kmsg.CreatePartitionsRequest {
	t := kmsg.CreatePartitionsRequestTopic{Topic: topic, Count: count}
	for _, n := range nodes {
		t.Assignment = append(t.Assignment, kmsg.CreatePartitionsRequestTopicAssignment{Replicas: []int32{n}})
	}
	return &kmsg.CreatePartitionsRequest{Version: 3, Topics: []kmsg.CreatePartitionsRequestTopic{t}}
}

func (c rawConn) grow(req *kmsg.CreatePartitionsRequest) int16 {
	c.t.Helper()
	return roundTrip[*kmsg.CreatePartitionsResponse](c, req).Topics[0].ErrorCode
}

// growTo gives the topic "t" count partitions.
func (b *testBroker) growTo(count int32) {
	b.t.Helper()
	expectCode(b.t, b.dial().grow(growth("t", count)), nil)
}

func (b *testBroker) catalogEntry() *catalog.Topic {
	topic, err := b.node.Topics.Lookup("t")
	check(b.t, err)
	return topic.Info()
}

// wantOffsets checks the result of ListOffsets for each partition of the topic "t".
func (b *testBroker) wantOffsets(timestamp int64, want ...int64) {
	b.t.Helper()
	for i, want := range want {
		got := b.admin.Kafka().ListOffsets(b.t.Context(), []api.KafkaOffsetQuery{{Topic: "t", Partition: int32(i), Time: timestamp}})[0]
		if got.Err != nil || got.Offset != want {
			b.t.Errorf("partition %d at %d: got %+v, want offset %d", i, timestamp, got, want)
		}
	}
}

func TestRejectedOrValidatedGrowthAddsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		c, self := b.dial(), b.admin.Kafka().Brokers().Self
		expectCode(t, c.create(creation("t", 2, "retention.bytes=1000000")).ErrorCode, nil)
		validated, twice := growth("t", 3), growth("t", 3)
		validated.ValidateOnly, twice.Topics = true, slices.Repeat(twice.Topics, 2)
		for req, want := range map[*kmsg.CreatePartitionsRequest]error{
			validated: nil, twice: kerr.InvalidRequest, growth("missing", 3): kerr.UnknownTopicOrPartition,
			growth("t", -1): kerr.InvalidPartitions, growth("t", 1): kerr.InvalidPartitions, growth("t", 2): kerr.InvalidPartitions,
			growth("t", api.MaxPartitions+1): kerr.PolicyViolation,
			growth("t", 4, self):             kerr.InvalidReplicaAssignment, growth("t", 3, self+1): kerr.InvalidReplicaAssignment,
		} {
			wantCode(t, fmt.Sprint(req.Topics), c.grow(req), want)
		}
		b.wantSettings("t", "partitions=2")
		expectCode(t, c.grow(growth("t", 4, self, self)), nil)
		b.wantSettings("t", "partitions=4")
		c.wantOwnConfigs("t", "retention.bytes=1000000")
	})
}

func TestProducerContinuesInHeirAndStartsAfreshInAddedPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		c := b.dial()
		// Each round repeats all batches, and adds one to each partition.
		for count := int32(1); count <= 5; count++ {
			for p := range count {
				for sequence := range count - p {
					req := produceRequest("t", encodeBatch(7, sequence, "v"))
					req.Topics[0].Partitions[0].Partition = p
					if got := c.produce(req); got.ErrorCode != 0 || got.BaseOffset != int64(sequence) || got.LogStartOffset != 0 {
						t.Fatalf("sequence %d in partition %d of %d: got %+v", sequence, p, count, got)
					}
				}
			}
			b.growTo(count + 1)
		}
		b.wantOffsets(api.KafkaLatest, 5, 4, 3, 2, 1, 0)
	})
}

// startGrown returns a broker whose topic "t" has grown to 2 and 4 partitions. Before, between and after, each partition got three
// records, whose times in milliseconds are 10, 11, 12, then 20, 21, 22, and so on.
func startGrown(t *testing.T) *testBroker {
	b := startBroker(t)
	b.partitioned("t", 1)
	for round, count := range []int32{1, 2, 4} {
		if round > 0 {
			b.growTo(count)
		}
		var records []*kgo.Record
		for i := range 3 * count {
			at := time.UnixMilli(int64(10*(round+1)) + int64(i/count))
			records = append(records, &kgo.Record{Topic: "t", Partition: i % count, Key: []byte(strconv.Itoa(int(i))), Timestamp: at})
		}
		check(t, b.client(kgo.RecordPartitioner(kgo.ManualPartitioner())).ProduceSync(t.Context(), records...).FirstErr())
	}
	return b
}

func TestSeeksAndTrimsStayWithinTheirPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startGrown(t)
		for range 2 { // before and after the segments have summaries
			b.wantOffsets(11, 1, 0, 0, 0)
			b.wantOffsets(22, 5, 2, 0, 0)
			b.wantOffsets(api.KafkaHighestTime, 8, 5, 2, 2)
			virtual.Sleep(3 * time.Second)
		}
		if b.catalogEntry().Ranges[0].Segments[0].Times == nil {
			t.Error("the first range has no time summary")
		}
		for _, trim := range []struct {
			partition int32
			starts    []int64
		}{{3, []int64{0, 0, 0, 2}}, {1, []int64{0, 4, 0, 2}}, {0, []int64{1, 4, 0, 2}}, {0, []int64{3, 4, 0, 2}}, {0, []int64{7, 4, 0, 2}}} {
			_, err := b.admin.Kafka().DeleteRecords(t.Context(), "t", trim.partition, trim.starts[trim.partition])
			check(t, err)
			virtual.Sleep(3 * time.Second)
			b.wantOffsets(api.KafkaEarliest, trim.starts...)
			b.wantOffsets(0, trim.starts...)
			next := trim.starts
			for _, r := range b.readTopic("t", int(21-next[0]-next[1]-next[3])) {
				if r.Offset != next[r.Partition] {
					t.Fatalf("partition %d continues at offset %d, want %d", r.Partition, r.Offset, next[r.Partition])
				}
				next[r.Partition]++
			}
		}
	})
}

// fetchAll returns the values from a position to the end of the topic "t".
func fetchAll(t *testing.T, c *client.Client, from client.From, opts ...client.FetchOption) (values []string) {
	for {
		res, err := c.Fetch(t.Context(), "t", from, opts...)
		check(t, err)
		for _, r := range res.Records {
			values = append(values, string(r.Value))
		}
		if from = client.FromCursor(res.Cursor); res.AtEnd {
			return values
		}
	}
}

func TestKafkaGroupLagsBehindWholeChain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startGrown(t)
		c, native := b.dial(), b.nativeClient()
		for p, offset := range []int64{3, 6, 0, 2} {
			expectCode(t, c.commit(commitRequest("g", "t", int32(p), offset)), nil)
		}
		d, err := b.admin.Groups().Describe(t.Context(), &quirev1.DescribeGroupRequest{Topic: "t", Group: "g", Kafka: true})
		check(t, err)
		if unread := len(fetchAll(t, native, client.FromCursor(d.Cursor))); d.Lag.Records != 10 || unread != 10 {
			t.Errorf("the lag is %d, and %d records follow the cursor, want 10", d.Lag.Records, unread)
		}
	})
}

func TestSeeksAndTrimsSkipCompactedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		producer := b.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		// The first range becomes a hole, and the second keeps only the offsets 4 and 6.
		for round, keys := range []string{"aaa", "abac", "a"} {
			var records []*kgo.Record
			for i := range keys {
				at := time.UnixMilli(int64([]int{90, 20, 10}[round] + i))
				records = append(records, &kgo.Record{Topic: "t", Key: []byte{keys[i]}, Value: make([]byte, 1000), Timestamp: at})
			}
			check(t, producer.ProduceSync(t.Context(), records...).FirstErr())
			b.growTo(int32(2 << round))
		}
		b.wantOffsets(api.KafkaHighestTime, 2)
		b.dial().setConfig("t", "cleanup.policy", "compact,delete")
		check(t, b.setNatively("t", "compact-within", "1m"))
		virtual.Sleep(5 * time.Minute)
		for timestamp, want := range map[int64]int64{api.KafkaEarliest: 0, api.KafkaHighestTime: 6, 0: 4, 22: 6, 24: -1} {
			b.wantOffsets(timestamp, want)
		}
		for _, trim := range [][2]int64{{1, 4}, {5, 6}} {
			start, err := b.admin.Kafka().DeleteRecords(t.Context(), "t", 0, trim[0])
			if first := b.readTopic("t", 1)[0].Offset; err != nil || start != trim[0] || first != trim[1] {
				t.Errorf("got the start %d and the first record %d, want %v: %v", start, first, trim, err)
			}
			b.wantOffsets(0, trim[1])
		}
	})
}
