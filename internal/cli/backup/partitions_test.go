//go:build ci

package backup_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/kafkabatch"
	"github.com/quirelog/quire/internal/format/kafkarecords"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
)

// partitionContents returns "offset=value" for the readable records of each partition, after its key range.
func partitionContents(t *testing.T, c *cluster, topic string) (list []string) {
	t.Helper()
	found, err := c.node.Topics.Lookup(topic)
	must(t, err)
	for i := range int32(found.Info().Settings.Partitions) {
		p, err := found.Partition(i)
		must(t, err)
		start, end := p.Bounds()
		list = append(list, fmt.Sprint(p.Range().KeyRange, start, end))
		read := logreader.PartitionRead{Next: start}
		for mark := new(logreader.Bookmark); read.Next < end; {
			read.Slices = nil
			must(t, p.Read(&read, mark, 1<<20, true))
			for _, s := range read.Slices {
				var r batch.Reader
				must(t, r.Reset(s.Batch))
				for r.Skip(s.Skip); r.Next(); {
					offset := s.Offset + int64(r.Record().Offset-r.Header().Base) - int64(s.Skip)
					list = append(list, fmt.Sprintf("%d=%.8s", offset, r.Record().Value))
				}
			}
		}
	}
	return list
}

func TestRestoredTopicKeepsKafkaCompression(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newInMemory(t, faultbucket.New(), "partitions", "1"), t.Context()
		var large []byte
		for i, size := range []int{100_000, 100, 100_000, 100, 100} { // a trim cuts the first batch
			b := batch.NewBuilder(batch.Options{Producer: new(batch.KafkaMark{ID: batch.ProducerID{0x80}, Sequence: uint32(3 * i)}.Producer())})
			for n := range uint64(3) {
				must(t, b.AddSequenced(&record.Record{Value: fmt.Appendf(nil, "%d.%-*d", i, size, n), Time: time.UnixMilli(1)}, n+1))
			}
			stored, err := kafkabatch.Compress(b.Finish(), kafkarecords.Zstd)
			must(t, err)
			if i == 2 {
				large = slices.Clone(stored[batch.HeaderSize+batch.ProducerSize:])
			}
			must(t, c.Admin().RestoreBatch(ctx, "orders", 0, stored))
		}
		partition := func(topic string) topics.Partition {
			found, err := c.node.Topics.Lookup(topic)
			must(t, err)
			p, err := found.Partition(0)
			must(t, err)
			return p
		}
		must(t, partition("orders").Trim(ctx, 1))
		dir := backup.NewDir(faultfs.New(faultfs.Config{}), "/b")
		create(t, dir, c, archive.Config{})
		done, err := dir.RestoreTopics(ctx, backup.TopicTarget{Client: c.Client, Topic: "orders", As: "again"})
		if err != nil || done.Topics[0].Records != 14 || done.Topics[0].Shifted != nil {
			t.Fatalf("%+v, %v", done, err)
		}
		if got, want := partitionContents(t, c, "again"), partitionContents(t, c, "orders"); !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		read := logreader.PartitionRead{Next: 1}
		must(t, partition("again").Read(&read, new(logreader.Bookmark), 1<<20, true))
		native := func(s logreader.PartitionSlice) bool { return !batch.InKafkaForm(s.Batch) }
		if len(read.Slices) != 3 || slices.ContainsFunc(read.Slices, native) || !bytes.HasSuffix(read.Slices[1].Batch, large) {
			t.Errorf("the topic has %d batches of %d bytes", len(read.Slices), read.Bytes)
		}
	})
}

func TestRestoredTopicKeepsBrokerTimesAndCleanupPolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const configs = "cleanup.policy=compact;message.timestamp.type=LogAppendTime"
		c, ctx := newInMemory(t, faultbucket.New(), "partitions", "1", "compact", "true", "kafka-configs", configs), t.Context()
		for i := range 4 {
			b := batch.NewBuilder(batch.Options{Producer: batch.PlacedProducer(int64(i)), BrokerTime: i%3 != 0})
			must(t, b.AddSequenced(&record.Record{Key: []byte{byte(i)}, Time: time.UnixMilli(int64(i + 1))}, 1))
			must(t, c.Admin().RestoreBatch(ctx, "orders", 0, b.Finish()))
		}
		dir := backup.NewDir(faultfs.New(faultfs.Config{}), "/b")
		create(t, dir, c, archive.Config{})
		_, err := dir.RestoreTopics(ctx, backup.TopicTarget{Client: c.Client, Topic: "orders", As: "again"})
		must(t, err)
		found, err := c.node.Topics.Lookup("again")
		must(t, err)
		p, err := found.Partition(0)
		must(t, err)
		read, got := logreader.PartitionRead{}, ""
		must(t, p.Read(&read, new(logreader.Bookmark), 1<<20, true))
		for _, s := range read.Slices {
			var r batch.Reader
			for must(t, r.Reset(s.Batch)); r.Next(); {
				got += fmt.Sprintf("%d:%t ", int64(r.Record().Time/1000), r.Header().BrokerTime)
			}
		}
		if s := found.Info().Settings; got != "1:false 2:true 3:true 4:false " || !s.Compact || s.KafkaConfigs != configs {
			t.Errorf("got %q with %+v", got, s)
		}
	})
}

func TestEveryRestoreKeepsPartitionsAndOffsets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket, ctx := faultbucket.New(), t.Context()
		c := newInMemory(t, bucket, "local-bytes", "1")
		for range 2 { // three ranges of unequal widths
			must(t, c.Admin().SplitTopic(ctx, "orders", nil))
		}
		_, err := c.Admin().AlterTopic(ctx, "orders", map[string]string{"partitions": "3"})
		must(t, err)
		c.produce(8)
		for i := range 30 { // the same key and message ID in two partitions
			b := batch.NewBuilder(batch.Options{Producer: new(batch.KafkaMark{ID: batch.ProducerID{0x80}, Sequence: uint32(i / 2)}.Producer())})
			value := fmt.Appendf(nil, "%-100000d", i)
			must(t, b.AddSequenced(&record.Record{Key: []byte("k"), Value: value, Headers: []record.Header{record.MessageID("id")}, Time: time.Now()}, 1))
			must(t, c.Admin().RestoreBatch(ctx, "orders", i%2, b.Finish()))
		}
		orders, err := c.node.Topics.Lookup("orders")
		must(t, err)
		for i, before := range []int64{3, 0, -1} {
			p, err := orders.Partition(int32(i))
			must(t, err)
			must(t, p.Trim(ctx, before))
		}
		virtual.Sleep(2 * time.Minute)
		want := partitionContents(t, c, "orders")
		if len(want) < 30 || len(tieredKeys(bucket)) == 0 {
			t.Fatalf("the topic has %v and %d objects", want, len(tieredKeys(bucket)))
		}
		expect := func(what string, there *cluster, topic string) {
			if got := partitionContents(t, there, topic); !slices.Equal(got, want) {
				t.Errorf("%s has\n%v, want\n%v", what, got, want)
			}
		}
		dir, disk := backup.NewDir(faultfs.New(faultfs.Config{}), "/b"), newDisk()
		create(t, dir, c, archive.Config{})
		_, err = dir.Restore(ctx, archive.Target{FS: disk, Path: "/data"})
		must(t, err)
		restored := openInMemory(t, disk, nil)
		expect("a full restore", restored, "orders")

		done, err := dir.RestoreTopics(ctx, backup.TopicTarget{Client: restored.Client, Topic: "orders", As: "again"})
		if err != nil || done.Topics[0].Records != uint64(len(want)-3) || done.Topics[0].Shifted != nil {
			t.Fatalf("%+v, %v", done, err)
		}
		restored.close()
		restored = openInMemory(t, disk, nil)
		expect("a restored topic", restored, "again")
		if page, err := restored.Fetch(ctx, "again", client.FromStart()); err != nil || len(page.Records) == 0 || page.Gap != nil {
			t.Errorf("a native read of the restored topic got %d records, gap %v and error %v", len(page.Records), page.Gap, err)
		}

		c.close()
		recovered, _ := recoverFrom(t, bucket, false)
		expect("a recovered cluster", recovered, "orders")
	})
}
