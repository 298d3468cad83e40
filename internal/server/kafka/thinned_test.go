package kafka_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/kafkabatch"
	"github.com/quirelog/quire/internal/format/kafkarecords"
	"github.com/quirelog/quire/internal/replication/leader"
)

// appendThinned appends ten offsets to the topic "t", of which only the third and the sixth have a record.
func (b *testBroker) appendThinned() {
	builder := batch.NewBuilder(batch.Options{Producer: batch.KafkaProducer()})
	for i := range uint64(2) {
		builder.Skip(2)
		check(b.t, builder.Add(&batch.Record{Sequence: i + 1, Value: []byte("survivor")}))
	}
	builder.Skip(4)
	piece, err := kafkabatch.Compress(builder.Finish(), kafkarecords.Snappy)
	check(b.t, err)
	topic, err := b.node.Topics.Lookup("t")
	check(b.t, err)
	p, err := topic.Partition(0)
	check(b.t, err)
	done := make(chan error, 1)
	p.AppendConverted([][]byte{piece}, func(_ leader.Result, err error) { done <- err })
	check(b.t, <-done)
}

func TestFetchEndsWithMarkerAfterRemovedOffsets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		b.appendThinned()
		b.appendThinned()
		// Each batch is listed with its offsets, its number of records and its attributes.
		const first, second, marker = "0-5:2:2 ", "10-15:2:2 ", "19-19:1:30 "
		for offset, want := range map[int64]string{0: first + second + marker, 5: first + second + marker, 6: second + marker, 16: marker, 19: marker, 20: ""} {
			got := ""
			for _, sent := range b.dial().fetchBatches(fetchRequest("t", offset, 0)) {
				got += fmt.Sprintf("%d-%d:%d:%x ", sent.FirstOffset, sent.FirstOffset+int64(sent.LastOffsetDelta), sent.NumRecords, sent.Attributes)
			}
			if got != want {
				t.Errorf("from offset %d: got %q, want %q", offset, got, want)
			}
		}
		if got, err := b.nativeClient().Fetch(t.Context(), "t", client.FromStart()); err != nil || len(got.Records) != 4 || got.Gap != nil || !got.AtEnd {
			t.Errorf("a native client got %+v: %v", got, err)
		}
	})
}
