package kafkabatch

import (
	"fmt"
	"math"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/kafkarecords"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantAppendTimes checks the OFFSET@TIME of each record that franz-go finds in a slice.
func wantAppendTimes(t *testing.T, s Slice, want string) {
	t.Helper()
	h, err := batch.Validate(s.Batch, batch.Limits{KafkaForm: true, Thinned: true, BrokerTime: true})
	must(t, err)
	s.Offset = int64(s.Skip)
	out, stored, err := s.Append(nil, math.MaxInt)
	if must(t, err); h.Compression != batch.KafkaForm && !h.Thinned && s.Size(&h) != len(out) {
		t.Errorf("the size is %d, want %d", s.Size(&h), len(out))
	}
	sent := &kmsg.FetchResponseTopicPartition{RecordBatches: append(out, stored...)}
	p, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: s.Offset}, sent, kgo.DefaultDecompressor(), nil)
	got := ""
	for _, r := range p.Records {
		if r.Attrs.TimestampType() == 1 {
			got += fmt.Sprintf("%d@%d ", r.Offset, r.Timestamp.UnixMilli())
		}
	}
	if p.Err != nil || got != want {
		t.Errorf("got %q, want %q: %v", got, want, p.Err)
	}
}

func TestBrokerTimeSurvivesTrimmingAndThinning(t *testing.T) {
	for codec := range kafkarecords.Zstd + 1 {
		for _, recompress := range []bool{false, true} {
			payload := encodeRecords([]kmsg.Record{{}, {TimestampDelta64: 1 << 60}, {TimestampDelta64: -5}})
			if codec != kafkarecords.None {
				payload, _ = codec.Compress(payload)
			}
			b, err := Parse(encodeBatch(codec, 3, payload))
			must(t, err)
			b.KeepForm, b.Rules = true, Rules{BrokerTime: true, LimitTimes: true, MinMillis: 1, Recompress: recompress, Codec: kafkarecords.Gzip}
			pieces, err := b.Convert(make([]byte, 1<<20), 100)
			must(t, err)
			batch.SetTime(pieces[0], 7500)
			wantAppendTimes(t, Slice{Batch: pieces[0]}, "0@7 1@7 2@7 ")
			wantAppendTimes(t, Slice{Batch: pieces[0], Skip: 1, Trimmed: true}, "1@7 2@7 ")
			thinned, _, err := new(batch.Thinner).Thin(pieces[0], func(e *batch.Entry) bool { return e.Index == 1 && e.Time == 7000 })
			must(t, err)
			wantAppendTimes(t, Slice{Batch: thinned}, "1@7 ")
		}
	}
}

func TestCombinedBatchKeepsEachBrokerTime(t *testing.T) {
	builder := batch.NewBuilder(batch.Options{BrokerTime: true, Producer: batch.KafkaProducer()})
	for i, at := range []ident.Timestamp{1000, 1000, 2000, 2000, 3000} {
		must(t, builder.Add(&batch.Record{Sequence: uint64(i + 1), Time: at, Value: make([]byte, 100)}))
	}
	combined, err := Compress(builder.Finish(), kafkarecords.Zstd)
	must(t, err)
	wantAppendTimes(t, Slice{Batch: combined, Skip: 1}, "1@1 2@2 3@2 4@3 ")
}
