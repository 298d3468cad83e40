package api_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

func kafkaBatch(topic string, partition, sequence int32) api.KafkaBatch {
	b := batch.NewBuilder(batch.Options{Producer: batch.KafkaProducer()})
	_ = b.AddSequenced(&record.Record{Value: make([]byte, 256), Time: time.UnixMilli(1000)}, 1) // cannot fail for a small record
	return api.KafkaBatch{Topic: topic, Partition: partition, ProducerID: 7, Sequence: sequence, Pieces: [][]byte{b.Finish()}}
}

// produceKafka appends batches one after another with one writer, and returns their outcomes.
func produceKafka(ctx context.Context, k api.Kafka, batches []api.KafkaBatch) (results []api.KafkaAppended) {
	w, appended := k.NewWriter(ctx), make(chan api.KafkaAppended, 1)
	for _, b := range batches {
		if target, err := w.Accept(&b); err != nil {
			appended <- api.KafkaAppended{Err: err}
		} else {
			target.Append(b, func(res api.KafkaAppended) { appended <- res })
		}
		results = append(results, <-appended)
	}
	return results
}

func (b *testBroker) kafkaAs(q *quirev1.AccessRequest) api.Kafka {
	q.Action = quirev1.AccessRequest_ACTION_CREATE
	res, err := b.admin.Admin().Access(b.t.Context(), q)
	check(b.t, err)
	s, err := b.service.Login(tlsconf.Credentials{Login: res.Login})
	check(b.t, err)
	b.t.Cleanup(s.Close)
	return s.Kafka()
}

func TestKafkaRequestsFollowPermissionsAndQuotas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx := startBroker(t), t.Context()
		for name, partitions := range map[string]string{"open": "2", "hidden": "2", "open-elastic": "0"} {
			_, err := b.admin.Admin().CreateTopic(ctx, name, api.LogTopic, map[string]string{"partitions": partitions})
			check(t, err)
		}
		k := b.kafkaAs(&quirev1.AccessRequest{Name: "writer", Allow: []string{"write:open*"}, Quota: map[string]uint64{"write-records": 1}})
		if list, err := k.Topics(ctx); err != nil || len(list) != 1 || list[0].Name != "open" || list[0].Partitions[1].Leader != k.Brokers().Self {
			t.Errorf("the client sees %+v, with the error %v", list, err)
		}
		overtaking := kafkaBatch("open", 1, 1)
		overtaking.Pipelined = true
		var codes []status.Code
		for _, res := range produceKafka(ctx, k, []api.KafkaBatch{
			kafkaBatch("open", 0, 0), kafkaBatch("open", 2, 0), kafkaBatch("hidden", 0, 0), kafkaBatch("open-elastic", 0, 0), overtaking,
		}) {
			codes = append(codes, status.CodeOf(res.Err))
		}
		fetched, release := k.NewFetcher().Fetch(ctx, api.KafkaFetch{Partitions: []api.KafkaRead{{Topic: "open"}}, Wait: time.Minute})
		release()
		offsets := k.ListOffsets(ctx, []api.KafkaOffsetQuery{{Topic: "open", Time: api.KafkaLatest}, {Topic: "open"}})
		_, err := k.DeleteRecords(ctx, "open", 0, -1)
		codes = append(codes, status.CodeOf(fetched[0].Err), status.CodeOf(offsets[1].Err), status.CodeOf(err))
		want := []status.Code{
			"", status.TopicNotFound, status.TopicNotFound, status.WrongTopicType, status.OutOfOrder,
			status.NotPermitted, status.NotPermitted, status.NotPermitted,
		}
		if !slices.Equal(codes, want) || offsets[0].Offset != 1 {
			t.Errorf("got the codes %q and the end %+v, want %q and 1", codes, offsets[0], want)
		}

		began := time.Now()
		if res := produceKafka(ctx, k, []api.KafkaBatch{kafkaBatch("open", 0, 1)}); res[0].Err != nil || time.Since(began) < time.Second/2 {
			t.Errorf("a write above the quota returned %+v after %v, want a delayed success", res[0], time.Since(began))
		}
		if res := produceKafka(ctx, b.admin.Kafka(), []api.KafkaBatch{kafkaBatch("open", 0, 0)}); res[0].Offset != 2 {
			t.Errorf("the same producer ID of another identity got %+v, want offset 2", res[0])
		}
	})
}

// BenchmarkIdleKafkaFetch measures what 1,000 partitions without new records add to each fetch.
func BenchmarkIdleKafkaFetch(b *testing.B) {
	n, err := node.Open(node.Config{Dir: "data", FS: faultfs.New(faultfs.Config{}), Store: storage.Config{JournalFileBytes: 1 << 20}})
	if err != nil {
		b.Fatal(err)
	}
	defer n.Close()
	s, _ := api.New(api.Config{Backend: api.NodeBackend(n)}).Login(tlsconf.Credentials{})
	if _, err := s.Admin().CreateTopic(b.Context(), "t", api.LogTopic, map[string]string{"partitions": "1000"}); err != nil {
		b.Fatal(err)
	}
	var batches []api.KafkaBatch
	req, fetcher := api.KafkaFetch{MaxBytes: 1 << 20}, s.Kafka().NewFetcher()
	for i := range int32(1000) {
		batches, req.Partitions = append(batches, kafkaBatch("t", i, 0)), append(req.Partitions, api.KafkaRead{Topic: "t", Partition: i, Offset: 1, MaxBytes: 1 << 20})
	}
	produceKafka(b.Context(), s.Kafka(), batches)
	for b.Loop() {
		results, release := fetcher.Fetch(b.Context(), req)
		if release(); results[999].Err != nil {
			b.Fatal(results[999].Err)
		}
	}
}
