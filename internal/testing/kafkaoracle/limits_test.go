//go:build oracle

package kafkaoracle

import (
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	quirebatch "github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/kafkabatch"
	"github.com/quirelog/quire/record"
)

const (
	// kafkaBatchBytes is Kafka's default for max.message.bytes, which limits a batch as it is sent.
	kafkaBatchBytes = 1<<20 + 12
	// quireRetryWindow is the number of a producer's last batches whose retries Quire recognizes.
	quireRetryWindow = 64
	// readBufferBytes is the size up to which Quire converts a batch in a connection's buffer.
	readBufferBytes = 16 << 10
)

// playLimits writes and reads batches on both sides of each limit of either system.
func playLimits(r *run) {
	standard, large := r.createTopic(40), r.createTopic(20, "max.message.bytes=20000000")
	small := r.createTopic(4, "max.message.bytes=10000")
	// try sends a batch to the next unused partition of a topic.
	try := func(p *partition, name string, c codec, messages ...message) {
		b := newBatch(c, messages...)
		if b.description += ", " + name; r.produce(-1, write{*p, b}).succeeded() {
			r.readAll(*p, name)
		}
		p.index++
	}
	value := func(b []byte) message { return message{time: r.start, value: b} }
	header := func(name string, n int) message {
		return message{time: r.start, headers: []kmsg.Header{{Key: name, Value: r.text(n)}}, value: []byte("v")}
	}
	for i, side := range []string{"at the limit of ", "above the limit of "} {
		c := pick(r, codecs...)
		try(&standard, side+"a key", c, message{time: r.start, key: r.text(record.MaxKey + i)})
		try(&standard, side+"the number of headers", c, message{time: r.start, value: []byte{}, headers: slices.Repeat(header("h", 1).headers, record.MaxHeaders+i)})
		try(&standard, side+"native headers", c, header("h", record.MaxHeaderBytes-1+i))
		try(&standard, side+"all headers", zstdCodec, header("h", record.MaxKafkaHeaderBytes-1+i))
		try(&standard, side+"the read buffer", uncompressed, value(r.noise(readBufferBytes-batchHeaderBytes-11+i)))
		try(&standard, side+"Kafka's default", uncompressed, value(r.noise(kafkaBatchBytes-batchHeaderBytes-11+i)))
		try(&standard, side+"a native value", zstdCodec, value(r.text(record.MaxValue+i)))
		try(&standard, side+"any value", zstdCodec, value(r.text(record.MaxValueBound+i)))
		try(&large, side+"the records of a piece", c, r.repeat(quirebatch.MaxRecords+i, 1)...)
		try(&large, side+"the bytes of a piece", c, r.repeat(8, quirebatch.MaxSize/8-1000+1000*i)...)
		try(&large, side+"a batch as it is sent", uncompressed, r.repeat(12, kafkabatch.MaxBytes/12-1000+1000*i)...)
		try(&large, side+"a batch when it is decompressed", zstdCodec, r.repeat(48, kafkabatch.MaxUncompressedBytes/48-1000+1000*i)...)
		try(&small, side+"the topic, in one record", uncompressed, value(r.noise(9_000+2_000*i)))
	}
	try(&large, "above the limit of the records of a batch", zstdCodec, r.repeat(kafkabatch.MaxRecords+1, 0)...)
	try(&small, "above the limit of the topic, in several records", uncompressed, r.repeat(4, 3_000)...)
	try(&small, "above the limit of the topic until it is compressed", gzipCodec, value(r.text(50_000)))
	try(&standard, "a document", pick(r, gzipCodec, zstdCodec), value(r.text(r.between(2<<20, 6<<20))))
	try(&standard, "a stack trace", pick(r, codecs...), header("exception", r.between(20_000, 60_000)))
	try(&standard, "a header name that is not UTF-8", uncompressed, header("\xff", 1))

	timeless := r.createTopic(5, "retention.ms=-1")
	for _, millis := range []int64{-1, 0, 253_402_300_799_999, math.MaxInt64 / 2} {
		try(&timeless, fmt.Sprint("at time ", millis), pick(r, codecs...), message{time: millis})
	}
	r.retryOldBatches(standard)
}

func (r *run) repeat(count, valueBytes int) []message {
	messages, value := make([]message, count), r.text(valueBytes)
	for i := range messages {
		messages[i] = message{time: r.start, value: value}
	}
	return messages
}

// retryOldBatches retries batches on both sides of each system's window, and across the end of the sequence numbers.
func (r *run) retryOldBatches(p partition) {
	by := r.newProducer()
	for range 4 * quireRetryWindow {
		r.stopIfDiverged(r.produce(-1, by.next(p, newBatch(uncompressed, r.repeat(2, 10)...))))
	}
	for _, age := range []int{kafkaRetryWindow, kafkaRetryWindow + 1, quireRetryWindow, len(by.sent[p])} {
		b := by.sent[p][len(by.sent[p])-age]
		b.description += fmt.Sprintf(", again after %d batches", age)
		r.produce(-1, write{p, b})
	}
	by = r.newProducer()
	for _, sequence := range []int32{math.MaxInt32 - 2, math.MaxInt32, 1, math.MaxInt32} {
		r.produce(-1, write{p, by.number(newBatch(uncompressed, r.repeat(2, 10)...), 0, sequence)})
	}
	r.readAll(p, "after the retries")
}
