package kafka

import (
	"bytes"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/format/wire"
)

func TestFetchResponseMatchesKmsgInEveryVersion(t *testing.T) {
	large := bytes.Repeat([]byte("x"), minReferencedBytes)
	r := fetchResponse{FetchResponse: &kmsg.FetchResponse{ThrottleMillis: 1, ErrorCode: 2, SessionID: 3}}
	for _, partitions := range [][][][]byte{{{[]byte("head"), large, large}, nil}, nil, {{[]byte("small")}}} {
		topic := kmsg.FetchResponseTopic{Topic: "t", TopicID: [16]byte{4}}
		for _, chunks := range partitions {
			p := kmsg.NewFetchResponseTopicPartition()
			p.Partition, p.ErrorCode, p.HighWatermark, p.LastStableOffset, p.LogStartOffset = 5, 6, 7, 8, 9
			p.RecordBatches, r.chunks = bytes.Join(chunks, nil), append(r.chunks, chunks...)
			topic.Partitions, r.ends = append(topic.Partitions, p), append(r.ends, len(r.chunks))
		}
		r.Topics = append(r.Topics, topic)
	}
	row := newRequestTable().lookup(kmsg.Fetch)
	for r.Version = row.minVersion; r.Version <= row.maxVersion; r.Version++ {
		var out wire.WriteBuffer
		r.writeTo(&out)
		list, _ := out.Next(nil, out.Size())
		if got, want := bytes.Join(list, nil), r.AppendTo(nil); !bytes.Equal(got, want) {
			t.Errorf("version %d:\n got %x\nwant %x", r.Version, got, want)
		}
		if len(out.Buf) >= len(large) {
			t.Errorf("version %d: %d bytes were copied", r.Version, len(out.Buf))
		}
	}
}
