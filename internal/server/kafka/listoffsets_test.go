package kafka_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/testing/virtual"
)

// listOffsets asks for each of the timestamps in partition 0 of the topic "t".
func (c rawConn) listOffsets(version int16, timestamps ...int64) []kmsg.ListOffsetsResponseTopicPartition {
	topic := kmsg.ListOffsetsRequestTopic{Topic: "t"}
	for _, at := range timestamps {
		topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsRequestTopicPartition{CurrentLeaderEpoch: -1, Timestamp: at, MaxNumOffsets: 1})
	}
	req := &kmsg.ListOffsetsRequest{Version: version, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{topic}}
	return roundTrip[*kmsg.ListOffsetsResponse](c, req).Topics[0].Partitions
}

func TestListOffsetsFindsUnorderedTimesWithEveryCompression(t *testing.T) {
	for i, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()} {
		synctest.Test(t, func(t *testing.T) {
			b := startBroker(t)
			b.partitioned("t", 1)
			c, producer := b.dial(), b.client(kgo.ProducerBatchCompression(codec), kgo.ManualFlushing())
			type result struct{ offset, time int64 }
			expect := func(want map[int64]result) {
				t.Helper()
				for target, want := range want {
					if p := c.listOffsets(7, target)[0]; p.ErrorCode != 0 || (result{p.Offset, p.Timestamp}) != want {
						t.Errorf("codec %d, timestamp %d: got %+v, want %v", i, target, p, want)
					}
				}
			}
			expect(map[int64]result{-3: {-1, -1}, -2: {0, -1}, -1: {0, -1}, 0: {-1, -1}})
			for _, times := range [][]int64{{20, 10, 30}, {90, 40, 60, 15}, {50, 70, 70}} {
				for _, at := range times {
					r := &kgo.Record{Topic: "t", Value: []byte(strings.Repeat("v", 500)), Timestamp: time.UnixMilli(at)}
					producer.Produce(t.Context(), r, func(_ *kgo.Record, err error) { check(t, err) })
				}
				check(t, producer.Flush(t.Context()))
			}
			expect(map[int64]result{
				-3: {3, 90}, -2: {0, -1}, -1: {10, -1}, 0: {0, 20}, 21: {2, 30}, 31: {3, 90}, 90: {3, 90}, 91: {-1, -1}, math.MaxInt64: {-1, -1},
			})
			_, err := b.admin.Kafka().DeleteRecords(t.Context(), "t", 0, 4) // cuts a batch after its highest time
			check(t, err)
			for range 2 { // before and after the segment has a summary
				expect(map[int64]result{-3: {8, 70}, -2: {4, -1}, 0: {4, 40}, 41: {5, 60}, 61: {8, 70}, 71: {-1, -1}})
				virtual.Sleep(3 * time.Second)
			}
		})
	}
}

func TestListOffsetsRejectsDuplicatesAndTimestampsOfLaterVersions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		c := b.dial()
		for version, timestamp := range map[int16]int64{1: -3, 6: -3, 7: -4} {
			wantCode(t, fmt.Sprintf("timestamp %d in version %d", timestamp, version), c.listOffsets(version, timestamp)[0].ErrorCode, kerr.UnsupportedVersion)
		}
		for _, p := range c.listOffsets(7, -1, -2) {
			wantCode(t, "a partition that is listed twice", p.ErrorCode, kerr.InvalidRequest)
		}
	})
}
