// Command kafkawriter writes the Kafka part of a release's test data, for tools/released.sh:
//
//	kafkawriter [-level10] HOST:PORT
//
// The broker must have the topic clicks, with three partitions. The command prints what the broker has acknowledged as JSON,
// which the tests of package compat compare with what a later build returns.
//
// With -level10, it also writes transactions to the topic ledger, a record to the topic stamped, which must have LogAppendTime,
// and the offsets of a group with the consumer protocol (KIP-848).
package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"hash/crc32"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	topic      = "clicks"
	partitions = 3
)

// written is the output.
type written struct {
	Records []*kgo.Record
	// Stored is the last batch of an idempotent producer, which is at the end of partition 0. Next is the batch that follows it,
	// and has not been sent.
	Stored, Next []byte
	// Offsets has the committed offsets of each group, by partition.
	Offsets map[string]map[int32]int64
	// Open is the producer of the open transaction.
	Open producer
	// Appended is the time of the record in the topic stamped.
	Appended time.Time
}

type writer struct {
	written
	ctx     context.Context
	address string
}

func main() {
	level10 := flag.Bool("level10", false, "also use the features of level 10")
	if flag.Parse(); flag.NArg() != 1 {
		log.Fatal("usage: kafkawriter [-level10] HOST:PORT")
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	w := &writer{ctx: ctx, address: flag.Arg(0)}
	w.produce("plain", kgo.DisableIdempotentWrite(), kgo.ProducerBatchCompression(kgo.NoCompression()))
	w.produce("gzip", kgo.DisableIdempotentWrite(), kgo.ProducerBatchCompression(kgo.GzipCompression()))
	w.produce("snappy", kgo.ProducerBatchCompression(kgo.SnappyCompression()))
	w.produce("lz4", kgo.ProducerBatchCompression(kgo.Lz4Compression()))
	w.produce("zstd", kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	w.produceNumbered()
	w.Offsets = map[string]map[int32]int64{"analytics": {0: 7, 1: 20, 2: 0}, "archive": {1: 3}}
	w.commitAsMember("analytics")
	w.commitWithoutMember("archive")
	if *level10 {
		w.Offsets["assigned"] = map[int32]int64{0: 2, 2: 11}
		w.commitAsMember("assigned", kgo.ServerSideBalancer())
		w.writeTransactions()
		w.produceStamped()
	}
	check(json.NewEncoder(os.Stdout).Encode(w.written))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func (w *writer) dial(opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(w.address), kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	check(err)
	return c
}

// produce writes a batch of four records to each partition. They compress well, their times are out of order, and they
// include null and empty fields.
func (w *writer) produce(name string, opts ...kgo.Opt) {
	c := w.dial(append(opts, kgo.ManualFlushing())...)
	defer c.Close()
	for p := range int32(partitions) {
		key, value := fmt.Append(nil, "k", p), []byte(strings.Repeat(name+" ", 50))
		for i, r := range []*kgo.Record{
			{Key: key, Value: value, Headers: []kgo.RecordHeader{{Key: "codec", Value: []byte(name)}, {Key: "null"}}},
			{Value: value},
			{Key: key},
			{Key: []byte{}, Value: []byte{}},
		} {
			r.Partition, r.Timestamp = p, time.UnixMilli(1_700_000_000_000+int64(1000*(len(w.Records)+5*(i%2))))
			w.Records = append(w.Records, r)
			c.Produce(w.ctx, r, func(r *kgo.Record, err error) {
				check(err)
				r.Context = nil
			})
		}
	}
	check(c.Flush(w.ctx))
}

// produceNumbered sends the first batch of a new idempotent producer, and prepares its second.
func (w *writer) produceNumbered() {
	c := w.dial()
	defer c.Close()
	id, epoch, err := c.ProducerID(w.ctx)
	check(err)
	r := &kgo.Record{Topic: topic, Value: []byte("numbered"), Timestamp: time.UnixMilli(1_700_001_000_000)}
	w.Stored, w.Next = encode(r, id, epoch, 0), encode(r, id, epoch, 1)
	req := kmsg.NewPtrProduceRequest()
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: w.Stored}}}}
	resp, err := req.RequestWith(w.ctx, c)
	check(err)
	check(kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
	r.Offset = resp.Topics[0].Partitions[0].BaseOffset
	w.Records = append(w.Records, r)
}

// encode returns a record batch with the value and time of r.
func encode(r *kgo.Record, producer int64, epoch int16, sequence int32) []byte {
	one := kmsg.Record{Value: r.Value}
	one.Length = int32(len(one.AppendTo(nil)) - 1)
	batch := kmsg.RecordBatch{
		Magic: 2, PartitionLeaderEpoch: -1, FirstTimestamp: r.Timestamp.UnixMilli(), MaxTimestamp: r.Timestamp.UnixMilli(),
		ProducerID: producer, ProducerEpoch: epoch, FirstSequence: sequence, NumRecords: 1, Records: one.AppendTo(nil),
	}
	const lengthAt, checksumAt = 8, 17 // each covers the bytes that follow it
	b := batch.AppendTo(nil)
	binary.BigEndian.PutUint32(b[lengthAt:], uint32(len(b)-lengthAt-4))
	binary.BigEndian.PutUint32(b[checksumAt:], crc32.Checksum(b[checksumAt+4:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

// commitAsMember joins a group and commits its offsets. The member does not leave, so it is still stored when the broker is killed.
func (w *writer) commitAsMember(group string, opts ...kgo.Opt) {
	c := w.dial(append(opts, kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())...)
	check(c.PollFetches(w.ctx).Err())
	member, generation := c.GroupMetadata()
	w.commit(c, group, member, generation)
}

func (w *writer) commitWithoutMember(group string) {
	c := w.dial()
	defer c.Close()
	w.commit(c, group, "", -1)
}

func (w *writer) commit(c *kgo.Client, group, member string, generation int32) {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.MemberID, req.Generation, req.Topics = group, member, generation, []kmsg.OffsetCommitRequestTopic{{Topic: topic}}
	for partition, offset := range w.Offsets[group] {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions,
			kmsg.OffsetCommitRequestTopicPartition{Partition: partition, Offset: offset, LeaderEpoch: -1, Metadata: &group})
	}
	resp, err := req.RequestWith(w.ctx, c)
	check(err)
	for _, p := range resp.Topics[0].Partitions {
		check(kerr.ErrorForCode(p.ErrorCode))
	}
}
