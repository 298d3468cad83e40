package kafka_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/kafkarecords"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
)

func TestLargestHeadersSurviveQueueAndRedrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx := startBroker(t), t.Context()
		b.partitioned("t", 1)
		trace := []byte(strings.Repeat("\tat A.b\n", record.MaxKafkaHeaderBytes/8)[len("trace"):])
		sent := kmsg.Record{Value: []byte("v"), Headers: []kmsg.Header{{Key: "trace", Value: trace}}}
		body, one := sent.AppendTo(nil)[1:], newBatch(1, 0, "")
		records, err := kafkarecords.Zstd.Compress(append(binary.AppendVarint(nil, int64(len(body))), body...))
		check(t, err)
		one.Records, one.Attributes = records, int16(kafkarecords.Zstd)
		b.dial().mustProduce(one)

		q := b.nativeClient().Queue("t", "q")
		for _, redrive := range []func(context.Context) (uint64, error){q.RedriveAll, q.AllReaders().RedriveAll, q.DiscardAll} {
			jobs, err := q.Claim(ctx, 1, client.ClaimMaxWait(time.Second))
			if err != nil || len(jobs) != 1 || !bytes.Equal(jobs[0].Headers[0].Value, trace) {
				t.Fatalf("claimed %d jobs: %v", len(jobs), err)
			}
			check(t, jobs[0].Reject(ctx, "no"))
			virtual.Sleep(time.Second)
			if n, err := redrive(ctx); n != 1 || err != nil {
				t.Fatalf("settled %d dead letters: %v", n, err)
			}
		}
		got := b.readTopic("t", 2)
		if !bytes.Equal(got[0].Headers[0].Value, trace) || !slices.ContainsFunc(got[1].Headers, func(h kgo.RecordHeader) bool { return h.Key == record.MessageIDHeader }) {
			t.Error("the header has changed, or the redriven record has no message ID")
		}
	})
}
