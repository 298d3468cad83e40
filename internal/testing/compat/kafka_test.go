//go:build ci

package compat

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/kafkaimport"
)

// kafkaData is the output of the command kafkawriter, which describes its fields.
type kafkaData struct {
	Records      []*kgo.Record
	Stored, Next []byte
	Offsets      map[string]map[int32]int64
	Open         struct {
		ID    int64
		Epoch int16
	}
	Appended time.Time
}

// What Kafka clients and an import wrote survives in every form in which a release stores it.
func TestReleasedKafkaDataSurvives(t *testing.T) {
	forEachSource(t, []string{"8033b700"}, func(t *testing.T, f fixture) { serveReleased(t, f).checkKafkaData(f) })
}

// This build has stored batch format 2 and catalog format 11.
func TestKafkaFormAndPartitionerSurvive(t *testing.T) {
	for _, source := range []string{"data directory", "recovery manifest", "backup in a bucket"} {
		t.Run(source, func(t *testing.T) {
			f := restore(t, "96ca0261", source)
			b := serveReleased(t, f)
			b.checkKafkaData(f)
			topic, err := b.Admin().DescribeTopic(b.ctx, "routed")
			b.must(err)
			b.expect("settings", []string{topic.Settings["partitioner"], topic.Settings["kafka-configs"]}, []string{"murmur2", "flush.ms=5"})
			b.expect("routed records", len(b.fetch("routed", 4)), 4)
		})
	}
}

func TestConsumerGroupsAppendTimesAndChangedPartitionsSurvive(t *testing.T) {
	for _, source := range []string{"data directory", "recovery manifest", "backup in a bucket"} {
		t.Run(source, func(t *testing.T) {
			f := restore(t, txnBuild, source)
			b := serveReleased(t, f)
			req := kmsg.ConsumerGroupDescribeRequest{Groups: []string{"assigned"}}
			resp, err := req.RequestWith(b.ctx, b.kafka())
			b.must(err)
			b.must(kerr.ErrorForCode(resp.Groups[0].ErrorCode)) // a classic group is not found
			b.checkKafkaData(f)
			b.checkCommitted("compacted", "0:1 b1", "0:3 a3")
			b.checkCommitted("grown", "0:0 a1", "0:1 d1", "0:2 a2", "1:0 d2")

			b.must(b.kafka().ProduceSync(b.ctx, &kgo.Record{Topic: "stamped"}).FirstErr())
			stamped := b.fetch("stamped", 2)
			b.expect("time of the append", stamped[0].Timestamp, b.loadKafkaData(f).Appended)
			for _, r := range stamped {
				b.expect(fmt.Sprint("LogAppendTime at offset ", r.Offset), r.Attrs.TimestampType() == 1, true)
			}
		})
	}
}

// checkCommitted checks the records that a read_committed consumer and a native reader get. Each has the form "PARTITION:OFFSET VALUE".
func (b *releasedBroker) checkCommitted(topic string, want ...string) {
	b.t.Helper()
	var got, values []string
	for _, r := range b.fetch(topic, len(want), kgo.FetchIsolationLevel(kgo.ReadCommitted())) {
		got, values = append(got, fmt.Sprintf("%d:%d %s", r.Partition, r.Offset, r.Value)), append(values, string(r.Value))
	}
	sorted := func(s []string) []string { return slices.Sorted(slices.Values(s)) }
	b.expect("records of "+topic, sorted(got), want)
	b.expect("values of "+topic+" for a native reader", sorted(b.values(topic)), sorted(values))
}

func (b *releasedBroker) loadKafkaData(f fixture) (data kafkaData) {
	text, err := os.ReadFile(filepath.Join(f.dir, "kafka"))
	b.must(err)
	b.must(json.Unmarshal(text, &data))
	return data
}

func (b *releasedBroker) checkKafkaData(f fixture) {
	data := b.loadKafkaData(f)
	b.expect("records", describe(b.fetch("clicks", len(data.Records))), describe(data.Records))
	b.expect("records for a native reader", len(b.values("clicks")), len(data.Records))
	b.checkSeekByTime(data.Records)
	b.checkOffsets(data.Offsets)

	last := data.Records[len(data.Records)-1].Offset
	b.expect("offset of a retried batch", b.produceBatch(data.Stored), last)
	b.expect("offset of the producer's next batch", b.produceBatch(data.Next), last+1)
	b.checkImportResumes(len(data.Records))
}

func (b *releasedBroker) kafka(opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(b.kafkaAddr))...)
	b.must(err)
	b.t.Cleanup(c.Close)
	return c
}

// fetch returns the first n records of a topic.
func (b *releasedBroker) fetch(topic string, n int, opts ...kgo.Opt) (records []*kgo.Record) {
	for c := b.kafka(append(opts, kgo.ConsumeTopics(topic))...); len(records) < n; {
		fetches := c.PollFetches(b.ctx)
		b.must(fetches.Err())
		records = append(records, fetches.Records()...)
	}
	return records
}

// describe returns a sorted line for each record, in which null differs from empty.
func describe(records []*kgo.Record) (lines []string) {
	for _, r := range records {
		line := fmt.Sprintf("%d:%03d %d %#v %#v", r.Partition, r.Offset, r.Timestamp.UnixMilli(), r.Key, r.Value)
		for _, h := range r.Headers {
			line += fmt.Sprintf(" %s=%#v", h.Key, h.Value)
		}
		lines = append(lines, line)
	}
	slices.Sort(lines)
	return lines
}

// checkSeekByTime seeks to the time of each record of partition 1.
func (b *releasedBroker) checkSeekByTime(records []*kgo.Record) {
	records = slices.DeleteFunc(slices.Clone(records), func(r *kgo.Record) bool { return r.Partition != 1 })
	c := b.kafka()
	for _, target := range records {
		req := kmsg.NewPtrListOffsetsRequest()
		req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "clicks", Partitions: []kmsg.ListOffsetsRequestTopicPartition{
			{Partition: 1, CurrentLeaderEpoch: -1, Timestamp: target.Timestamp.UnixMilli()},
		}}}
		resp, err := req.RequestWith(b.ctx, c)
		b.must(err)
		first := slices.IndexFunc(records, func(r *kgo.Record) bool { return !r.Timestamp.Before(target.Timestamp) })
		b.expect(fmt.Sprint("offset at the time of offset ", target.Offset), resp.Topics[0].Partitions[0].Offset, records[first].Offset)
	}
}

func (b *releasedBroker) checkOffsets(groups map[string]map[int32]int64) {
	c := b.kafka()
	for group, want := range groups {
		req := kmsg.NewPtrOffsetFetchRequest()
		req.Group = group
		resp, err := req.RequestWith(b.ctx, c)
		b.must(err)
		got := map[int32]int64{}
		for _, topic := range resp.Topics {
			for _, p := range topic.Partitions {
				got[p.Partition] = p.Offset
				b.expect("metadata of an offset", p.Metadata, &group)
			}
		}
		b.expect("offsets of "+group, got, want)
	}
}

// produceBatch sends an encoded batch to partition 0, and returns its offset.
func (b *releasedBroker) produceBatch(batch []byte) int64 {
	req := kmsg.NewPtrProduceRequest()
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: "clicks", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}
	resp, err := req.RequestWith(b.ctx, b.kafka())
	b.must(err)
	b.must(kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
	return resp.Topics[0].Partitions[0].BaseOffset
}

// checkImportResumes continues the release's two imports of clicks, whose source was the broker's own Kafka port. They have
// copied all but the last record.
func (b *releasedBroker) checkImportResumes(copied int) {
	for into, elastic := range map[string]bool{"clicks-copy": false, "clicks-elastic": true} {
		source, err := kafkaimport.OpenSource(kafkaimport.Endpoint{Addresses: []string{b.kafkaAddr}, Timeout: time.Minute})
		b.must(err)
		b.t.Cleanup(source.Close)
		im, err := kafkaimport.Open(b.ctx, kafkaimport.Config{
			Source: source, Client: b.Client, Topic: "clicks", Into: into, Elastic: elastic,
			Warn: b.t.Errorf, Progress: func(kafkaimport.Status) {}, GroupProgress: func(string) {},
		})
		b.must(err)
		b.t.Cleanup(im.Close)
		b.must(im.CatchUp(b.ctx))
		b.expect("records copied into "+into+", now and in all", []uint64{im.Status().Copied, im.Status().Total}, []uint64{1, uint64(copied + 1)})
		got, want := b.values(into), b.values("clicks")
		slices.Sort(got)
		slices.Sort(want)
		b.expect("values of "+into, got, want)
	}
}

// Retries that wait on disk keep their attempts and their times, and dead letters their reasons.
func TestReleasedRetriesAndDeadLettersSurvive(t *testing.T) {
	forEachSource(t, []string{"8033b700"}, func(t *testing.T, f fixture) {
		b := serveReleased(t, f)
		queue := b.Queue("invoices", "printer")
		claim := func(value string, attempt int) {
			t.Helper()
			jobs, err := queue.Claim(b.ctx, 10, client.ClaimMaxWait(30*time.Second))
			if err != nil || len(jobs) != 1 || string(jobs[0].Value) != value || jobs[0].Attempt != attempt {
				t.Fatalf("claimed %+v, %v; want only attempt %d of %q", jobs, err, attempt, value)
			}
			b.must(queue.Ack(b.ctx, jobs[0].Receipt))
		}
		claim("50s", 2)
		waiting, err := client.Collect(queue.Delayed(b.ctx))
		b.must(err)
		var values []string
		for _, job := range waiting {
			values = append(values, string(job.Value))
		}
		slices.Sort(values)
		b.expect("waiting retries", values, []string{"2h", "5h"})

		letters, err := client.Collect(queue.DeadLetters(b.ctx))
		b.must(err)
		reasons := map[string]string{}
		for _, letter := range letters {
			reasons[string(letter.Value)] = letter.Reason
		}
		b.expect("dead letters", reasons, map[string]string{"torn": "is torn", "blank": "is blank"})
	})
}
