package kafka

import (
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/format/wire"
)

// minReferencedBytes is the size from which a chunk of records is cheaper as an element of a vectored write than as a copy.
const minReferencedBytes = 1 << 10

// fetchResponse is the response to a fetch. Package kmsg would need the records of a partition in one slice, and would then copy
// them again. This type lets them go to the socket from the buffers into which they were read.
type fetchResponse struct {
	// FetchResponse has everything except the records. It must have neither aborted transactions nor tagged fields.
	*kmsg.FetchResponse
	// chunks holds the records of all partitions in order, and ends the index after each partition's last chunk.
	chunks [][]byte
	ends   []int
}

// writeTo adds the body of the response to out, which then refers to the chunks.
func (r *fetchResponse) writeTo(out *wire.WriteBuffer) {
	out.Buf = kbin.AppendInt32(out.Buf, r.ThrottleMillis)
	if r.Version >= 7 {
		out.Buf = kbin.AppendInt32(kbin.AppendInt16(out.Buf, r.ErrorCode), r.SessionID)
	}
	out.Buf = r.appendLength(out.Buf, len(r.Topics))
	start, ends := 0, r.ends
	for i := range r.Topics {
		t := &r.Topics[i]
		out.Buf = r.appendLength(r.appendTopic(out.Buf, t), len(t.Partitions))
		for j := range t.Partitions {
			out.Buf = r.appendPartition(out.Buf, &t.Partitions[j])
			r.writeRecords(out, r.chunks[start:ends[0]])
			out.Buf, start, ends = r.appendTags(out.Buf), ends[0], ends[1:]
		}
		out.Buf = r.appendTags(out.Buf)
	}
	out.Buf = r.appendTags(out.Buf)
}

func (r *fetchResponse) appendTopic(b []byte, t *kmsg.FetchResponseTopic) []byte {
	switch {
	case r.Version >= firstFetchByID:
		return append(b, t.TopicID[:]...)
	case r.IsFlexible():
		return kbin.AppendCompactString(b, t.Topic)
	}
	return kbin.AppendString(b, t.Topic)
}

// appendPartition appends the fields that precede a partition's records.
func (r *fetchResponse) appendPartition(b []byte, p *kmsg.FetchResponseTopicPartition) []byte {
	b = kbin.AppendInt16(kbin.AppendInt32(b, p.Partition), p.ErrorCode)
	b = kbin.AppendInt64(kbin.AppendInt64(b, p.HighWatermark), p.LastStableOffset)
	if r.Version >= 5 {
		b = kbin.AppendInt64(b, p.LogStartOffset)
	}
	b = r.appendLength(b, -1) // aborted transactions
	if r.Version >= 11 {
		b = kbin.AppendInt32(b, p.PreferredReadReplica)
	}
	return b
}

func (r *fetchResponse) writeRecords(out *wire.WriteBuffer, chunks [][]byte) {
	size := 0
	for _, chunk := range chunks {
		size += len(chunk)
	}
	out.Buf = r.appendLength(out.Buf, size)
	for _, chunk := range chunks {
		if len(chunk) < minReferencedBytes {
			out.Buf = append(out.Buf, chunk...)
		} else {
			out.Refer(chunk)
		}
	}
}

// appendLength appends the length of an array or of bytes, which is -1 for null.
func (r *fetchResponse) appendLength(b []byte, n int) []byte {
	if r.IsFlexible() {
		return kbin.AppendUvarint(b, uint32(n+1))
	}
	return kbin.AppendInt32(b, int32(n))
}

func (r *fetchResponse) appendTags(b []byte) []byte {
	if r.IsFlexible() {
		return append(b, 0)
	}
	return b
}

// copiedBytes returns the size of the chunks that writeTo copies.
func (r *fetchResponse) copiedBytes() (n int) {
	for _, chunk := range r.chunks {
		if len(chunk) < minReferencedBytes {
			n += len(chunk)
		}
	}
	return n
}
