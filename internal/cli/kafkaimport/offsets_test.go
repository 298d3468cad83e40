package kafkaimport_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/kafkaimport"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

const latest, earliest = -1, -2

func (w *world) offsetAt(c *kgo.Client, topic string, partition int32, at int64) int64 {
	w.Helper()
	req, p := kmsg.NewPtrListOffsetsRequest(), kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition, p.Timestamp = partition, at
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
	resp, err := req.RequestWith(w.Context(), c)
	w.check(err)
	return resp.Topics[0].Partitions[0].Offset
}

// wantSourceOffsets checks that a copy has n records, each at its origin, and that its partitions end where the source's do.
func (w *world) wantSourceOffsets(topic, into string, n int) {
	w.Helper()
	consumer, source := w.kafka(kafkaAddress, kgo.ConsumeTopics(into)), w.kafka(sourceAddress)
	defer consumer.Close()
	defer source.Close()
	for _, r := range w.poll(consumer, n) {
		if origin := string(r.Headers[len(r.Headers)-1].Value); origin != fmt.Sprint(r.Partition, ":", r.Offset) {
			w.Errorf("the record from %s is at %d:%d", origin, r.Partition, r.Offset)
		}
	}
	for p := range int32(len(w.fake.PartitionInfos(topic))) {
		if got, want := w.offsetAt(consumer, into, p, latest), w.offsetAt(source, topic, p, latest); got != want {
			w.Errorf("partition %d ends at %d, want %d", p, got, want)
		}
	}
}

// wantKafkaGroup imports a group, and checks the keys that it then receives.
func (w *world) wantKafkaGroup(im *kafkaimport.Import, name string, want ...string) {
	w.Helper()
	into, err := w.kafkaGroups(kafkaAddress)
	w.check(err)
	_, err = w.importGroup(im, name, into)
	w.check(err)
	var got []string
	for _, r := range w.poll(w.kafka(kafkaAddress, kgo.ConsumeTopics("orders"), kgo.ConsumerGroup(name), kgo.ConsumeResetOffset(kgo.NoResetOffset())), len(want)) {
		got = append(got, fmt.Sprintf("%s@%d", r.Key, r.Offset))
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		w.Errorf("group %s received %v, want %v", name, got, want)
	}
}

func TestCopyKeepsOffsetsAroundEveryKindOfGap(t *testing.T) {
	inWorld(t, func(w *world) {
		rejects, err := kafkaimport.OpenRejectFile(w.TempDir() + "/rejects")
		w.check(err)
		defer rejects.Close()
		w.write("orders", "abc-d")
		w.send(&kgo.Record{Key: make([]byte, record.MaxKey+1)})
		w.write("orders", "e-")
		w.check(w.fake.DeleteRecords("orders", 0, 2))
		w.createCopy("prepared", nil)
		for _, into := range []string{"orders", "prepared"} {
			w.run(config{Into: into, Rejects: rejects})
			w.wantSourceOffsets("orders", into, 3)
		}
		if start := w.offsetAt(w.kafka(kafkaAddress), "orders", 0, earliest); start != 2 {
			w.Errorf("the copy starts at %d", start)
		}
		w.write("orders", "-f")
		w.commit("billing", 10, 0, 0)
		w.wantKafkaGroup(w.run(config{}), "billing", "f@12")
		_, err = w.try(config{Renumber: true})
		w.wantError(err, status.ConditionFailed, "which --renumber excludes")
	})
}

// sparseBatch returns a batch that compaction has left with only its first record.
func sparseBatch(offset int64, lastDelta int32) []byte {
	body := (&kmsg.Record{Key: []byte("k"), Value: []byte("v")}).AppendTo(nil)[1:]
	b := (&kmsg.RecordBatch{
		FirstOffset: offset, Magic: 2, LastOffsetDelta: lastDelta, ProducerID: -1, NumRecords: 1,
		Records: append(binary.AppendVarint(nil, int64(len(body))), body...),
	}).AppendTo(nil)
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

func TestCopyKeepsGapsOfBillions(t *testing.T) {
	inWorld(t, func(w *world) {
		const start, last, tail = 1e15, 1e15 + 20e9, 2e9
		w.check(w.fake.CreateTopic("sparse", 1, nil))
		log := slices.Concat(sparseBatch(start+5e9, 0), sparseBatch(start+6e9, 0), sparseBatch(start+7e9, 0), sparseBatch(last, tail))
		w.fake.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
			w.fake.KeepControl()
			switch req := req.(type) {
			case *kmsg.FetchRequest:
				return &kmsg.FetchResponse{Version: req.Version, Topics: []kmsg.FetchResponseTopic{
					{Partitions: []kmsg.FetchResponseTopicPartition{{RecordBatches: log}}},
				}}, nil, true
			case *kmsg.ListOffsetsRequest:
				offset := map[int64]int64{earliest: start, latest: last + tail + 1}[req.Topics[0].Partitions[0].Timestamp]
				return &kmsg.ListOffsetsResponse{Version: req.Version, Topics: []kmsg.ListOffsetsResponseTopic{
					{Topic: "sparse", Partitions: []kmsg.ListOffsetsResponseTopicPartition{{Offset: offset}}},
				}}, nil, true
			}
			return nil, nil, false
		})
		if s := w.run(config{Topic: "sparse"}).Status(); s.Total != 4 || s.Remaining != 0 {
			w.Errorf("status %+v", s)
		}
		w.wantSourceOffsets("sparse", "orders", 4)
	})
}

func TestRenumberedCopyContinuesWithoutTheFlag(t *testing.T) {
	inWorld(t, func(w *world) {
		w.write("orders", "-a")
		w.run(config{Renumber: true})
		w.write("orders", "-b")
		w.commit("billing", 3, 0, 0)
		w.wantKafkaGroup(w.run(config{}), "billing", "b@1")
	})
}

func TestTrimmedTopicCannotKeepOffsets(t *testing.T) {
	inWorld(t, func(w *world) {
		w.produce(3)
		w.createCopy("orders", nil)
		_, err := w.quire.Produce(w.Context(), "orders", record.Record{})
		w.check(err)
		w.trimCopy(w.endOfCopy())
		w.run(config{})
		if !slices.ContainsFunc(w.warnings, func(s string) bool { return strings.Contains(s, "is renumbered") }) {
			w.Errorf("got the warnings %q", w.warnings)
		}
	})
}

func TestOtherWriterShiftsOffsetsOnlyWithConsent(t *testing.T) {
	inWorld(t, func(w *world) {
		w.write("orders", "a-")
		w.run(config{})
		w.check(w.kafka(kafkaAddress).ProduceSync(w.Context(), kgo.KeyStringRecord("other", "v")).FirstErr())
		w.write("orders", "bc")
		w.commit("billing", 4, 0, 0)
		_, err := w.try(config{})
		w.wantError(err, status.ConditionFailed, "another writer")
		w.wantKafkaGroup(w.run(config{AllowOtherWriters: true}), "billing", "b@4", "c@5", "other@3")
		if len(w.warnings) != 2 || !strings.Contains(w.warnings[0], "has taken offset 3 of partition 0") {
			w.Errorf("warnings %q", w.warnings)
		}
	})
}

func TestFollowingImportAddsPartitions(t *testing.T) {
	inWorld(t, func(w *world) {
		w.produce(3)
		im := w.run(config{})
		for _, count := range []int32{4, 6} {
			grow := kmsg.NewPtrCreatePartitionsRequest()
			grow.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: "orders", Count: count}}
			_, err := grow.RequestWith(w.Context(), w.producer)
			w.check(err)
			w.write("orders", "-")
			for p := range count {
				w.check(w.kafka(sourceAddress).ProduceSync(w.Context(), &kgo.Record{Partition: p, Key: fmt.Append(nil, "p", p)}).FirstErr())
			}
			if count == 6 {
				im = w.run(config{})
			}
			w.check(im.CatchUp(w.Context()))
		}
		w.wantSourceOffsets("orders", "orders", 13)
		w.commit("billing", 4, 3, 2, 2, 0, 1)
		w.wantKafkaGroup(im, "billing", "p0@6", "p2@2", "p4@0")
		if s, err := w.importGroup(im, "billing", kafkaimport.NativeGroups{}); err != nil || s.Lag-s.Repeats != 3 {
			w.Errorf("status %+v, error %v", s, err)
		}
	})
}

func TestCompactedSourceGivesCompactedCopy(t *testing.T) {
	inWorld(t, func(w *world) {
		w.check(w.fake.CreateTopic("users", 1, map[string]string{"cleanup.policy": "compact", "retention.ms": "-1", "delete.retention.ms": "120000"}))
		w.write("users", "cababd")
		w.fake.Compact()
		w.run(config{Topic: "users"})
		w.wantValues("orders", "map[a:[v] b:[v] c:[v] d:[v]]")
		w.wantSourceOffsets("users", "orders", 4)
		described, err := w.quire.Admin().DescribeTopic(w.Context(), "orders")
		if s := described.Settings; err != nil || s["compact"] != "true" || s["tombstone-age"] != "2m" || s["retention-age"] != "0" || len(w.warnings) > 0 {
			w.Errorf("settings %v, warnings %q, error %v", s, w.warnings, err)
		}
		w.send(kgo.StringRecord("no key"))
		w.createCopy("keyed", client.TopicSettings{}.Compact(true))
		_, err = w.try(config{Into: "keyed"})
		w.wantError(err, status.InvalidArgument, "it has no key")
	})
}

// The copy is compacted between a write and its read-back, and loses even its last records, which are tombstones.
func TestImportResumesAfterCopyWasCompacted(t *testing.T) {
	inWorld(t, func(w *world) {
		w.createCopy("orders", client.TopicSettings{}.Compact(true).CompactWithin(time.Second).TombstoneAge(time.Second))
		w.write("orders", "abcaa")
		w.send(&kgo.Record{Key: []byte("b")}, &kgo.Record{Key: []byte("c")})
		ctx, die := context.WithCancel(w.Context())
		defer die()
		killer := &tap{onWrite: func(int) bool {
			if len(w.values("orders")) > 0 {
				die()
			}
			return ctx.Err() != nil
		}}
		im, err := w.open(ctx, config{Client: killer.client(w)})
		if w.check(err); im.CatchUp(ctx) == nil {
			w.Fatal("the run was not killed")
		}
		<-time.After(10 * time.Minute) // virtual time
		w.wantValues("orders", "map[a:[v]]")
		w.write("orders", "de")
		if s := w.run(config{}).Status(); s.Total != 9 || s.Lost != 0 {
			w.Errorf("status %+v", s)
		}
		w.wantValues("orders", "map[a:[v] d:[v] e:[v]]")
		w.wantSourceOffsets("orders", "orders", 3)
	})
}
