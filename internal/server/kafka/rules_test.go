package kafka_test

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/format/kafkarecords"
)

// batchOfSize returns an uncompressed batch of one record that has exactly the given size.
func batchOfSize(size int) *kmsg.RecordBatch {
	near := size - 80 // its lengths take as many bytes as the final ones
	overhead := len(encodeBatch(-1, -1, strings.Repeat("x", near))) - near
	return newBatch(-1, -1, strings.Repeat("x", size-overhead))
}

func withGzip(b *kmsg.RecordBatch) *kmsg.RecordBatch {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, _ = w.Write(b.Records)
	_ = w.Close()
	b.Records, b.Attributes = out.Bytes(), 1
	return b
}

// batchWithKey returns a batch of one record with the given key and time.
func batchWithKey(key []byte, millis int64) *kmsg.RecordBatch {
	body := (&kmsg.Record{Key: key}).AppendTo(nil)[1:]
	b := newBatch(-1, -1, "")
	b.Records, b.FirstTimestamp, b.MaxTimestamp = append(binary.AppendVarint(nil, int64(len(body))), body...), millis, millis
	return b
}

func (c rawConn) wantProduced(what, topic string, b *kmsg.RecordBatch, want error) {
	c.t.Helper()
	wantCode(c.t, what, c.produce(produceRequest(topic, seal(b))).ErrorCode, want)
}

func TestMaxMessageBytesLimitsBatchAsSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		c := b.dial()
		c.create(creation("small", 1, "max.message.bytes=1000"))
		c.create(creation("usual", 1))
		for topic, limit := range map[string]int{"small": 1000, "usual": 1_048_588} {
			c.wantProduced("at the limit", topic, batchOfSize(limit), nil)
			c.wantProduced("above the limit", topic, batchOfSize(limit+1), kerr.MessageTooLarge)
			c.wantProduced("compressed", topic, withGzip(batchOfSize(3*limit)), nil)
			b.wantEnd(topic, 2)
		}

		// A native limit applies to each value, as it did in the topics of earlier releases.
		check(t, b.setNatively("small", "max-value-bytes", "2000"))
		value := strings.Repeat("x", 2000)
		c.wantProduced("small values", "small", newBatch(-1, -1, value, value), nil)
		c.wantProduced("a large value", "small", withGzip(batchOfSize(3000)), kerr.MessageTooLarge)
	})
}

func TestCompactedTopicRequiresKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startBroker(t).dial()
		c.create(creation("t", 1, "cleanup.policy=compact,delete"))
		c.wantProduced("a null key", "t", batchWithKey(nil, 0), kerr.InvalidRecord)
		c.wantProduced("a compressed null key", "t", withGzip(batchWithKey(nil, 0)), kerr.InvalidRecord)
		c.wantProduced("an empty key", "t", batchWithKey([]byte{}, 0), nil)
		c.alter("t", "cleanup.policy")
		c.wantProduced("without the policy", "t", batchWithKey(nil, 0), nil)
	})
}

func TestTimestampsMustBeWithinConfiguredLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startBroker(t).dial()
		c.create(creation("t", 1, "message.timestamp.before.max.ms=60000", "message.timestamp.difference.max.ms=600000"))
		for distance, want := range map[time.Duration]error{
			-61 * time.Second: kerr.InvalidTimestamp, -59 * time.Second: nil, 599 * time.Second: nil, 601 * time.Second: kerr.InvalidTimestamp,
		} {
			c.wantProduced(distance.String(), "t", batchWithKey(nil, time.Now().Add(distance).UnixMilli()), want)
		}
		c.wantProduced("no timestamp", "t", batchWithKey(nil, -1), nil)
		c.alter("t", "message.timestamp.difference.max.ms")
		c.wantProduced("no upper limit", "t", batchWithKey(nil, time.Now().AddDate(100, 0, 0).UnixMilli()), nil)
	})
}

// A restore to fewer nodes can leave a topic with a config that Kafka clients could not have set.
func TestMinInSyncReplicasAboveMajorityRejectsAcksAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		c := b.dial()
		c.create(creation("t", 1, "min.insync.replicas=2"))
		c.wantProduced("a majority", "t", batchOfSize(100), nil)
		check(t, b.setNatively("t", "kafka-configs", "min.insync.replicas=3"))
		c.wantProduced("all replicas", "t", batchOfSize(100), kerr.NotEnoughReplicas)
		leaderOnly := produceRequest("t", encodeBatch(-1, -1, "v"))
		leaderOnly.Acks = 1
		wantCode(t, "acks=1", c.produce(leaderOnly).ErrorCode, nil)
	})
}

func TestCompressionTypeReplacesProducersCodec(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startBroker(t).dial()
		c.create(creation("t", 1))
		offset := 0
		for i, name := range []string{"uncompressed", "gzip", "snappy", "lz4", "zstd"} {
			c.setConfig("t", "compression.type", name)
			want := kafkarecords.Codec(i)
			for from := kafkarecords.None; from <= kafkarecords.Zstd; from++ {
				c.mustProduce(compressed(t, from, offset, offset+20))
				got := c.fetchBatches(fetchRequest("t", int64(offset), 0))[0]
				records, err := want.Decompress(got.Records, make([]byte, 64<<10))
				if err != nil || got.Attributes != int16(want) || !bytes.Equal(records, compressed(t, kafkarecords.None, offset, offset+20).Records) {
					t.Errorf("codec %d under %s: got codec %d, %q, %v", from, name, got.Attributes, records, err)
				}
				offset += 20
			}
		}
	})
}
