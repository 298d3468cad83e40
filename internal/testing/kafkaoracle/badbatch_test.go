//go:build oracle

package kafkaoracle

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// batchDefects change a batch of three records into one that a correct producer would not send.
var batchDefects = []struct {
	name   string
	change func(*batch)
}{
	{"wrong checksum", damaged(func(b []byte) []byte { b[len(b)-1]++; return b })},
	{"cut off", damaged(func(b []byte) []byte { return b[:len(b)-5] })},
	{"no bytes", damaged(func([]byte) []byte { return []byte{} })},
	{"two batches", damaged(func(b []byte) []byte { return bytes.Repeat(b, 2) })},
	{"format version 1", damaged(func([]byte) []byte { return oldMessage() })},
	{"format version 3", damaged(func(b []byte) []byte { b[atMagic] = 3; return b })},
	{"unknown codec", func(b *batch) { b.Attributes = 7 }},
	{"bytes of no codec", func(b *batch) { b.Attributes, b.Records = gzipCodec.number, []byte("not compressed at all") }},
	{"control batch", func(b *batch) { b.Attributes |= 0x20 }},
	{"no records", func(b *batch) { b.NumRecords, b.LastOffsetDelta, b.Records = 0, -1, nil }},
	{"count too high", func(b *batch) { b.NumRecords, b.LastOffsetDelta = 4, 3 }},
	{"count too low", func(b *batch) { b.NumRecords, b.LastOffsetDelta = 2, 1 }},
	{"wrong last offset", func(b *batch) { b.LastOffsetDelta = 7 }},
	{"first offset not 0", func(b *batch) { b.FirstOffset = 5 }},
	{"highest time too low", func(b *batch) { b.MaxTimestamp -= 1000 }},
	{"highest time too high", func(b *batch) { b.MaxTimestamp += 1000 }},
	{"producer without a sequence", func(b *batch) { b.ProducerID, b.ProducerEpoch = 1<<40, 0 }},
}

func damaged(damage func([]byte) []byte) func(*batch) { return func(b *batch) { b.damage = damage } }

// oldMessage returns a message in the format of Kafka 0.10.
func oldMessage() []byte {
	b := (&kmsg.MessageV1{Magic: 1, Value: []byte("old")}).AppendTo(nil)
	binary.BigEndian.PutUint32(b[atLength:], uint32(len(b)-afterLength))
	binary.BigEndian.PutUint32(b[afterLength:], crc32.ChecksumIEEE(b[atMagic:]))
	return b
}

// playBadBatches sends invalid batches and requests. Each goes to a partition of its own, which is then read.
func playBadBatches(r *run) {
	p := r.createTopic(int32(2*len(batchDefects) + 10))
	try := func(version, acks int16, b batch, name string) {
		b.description += ", " + name
		if !r.produceVersion(version, acks, write{p, b}).diverged {
			r.readAll(p, b.description)
			r.seek(p, r.start+2)
		}
		p.index++
	}
	messages := []message{{time: r.start, value: r.text(50)}, {time: r.start + 2, value: r.text(50)}, {time: r.start + 1, value: r.text(50)}}
	version := r.newest(kmsg.Produce)
	for _, c := range []codec{uncompressed, pick(r, codecsWithout(uncompressed)...)} {
		for _, defect := range batchDefects {
			b := newBatch(c, messages...)
			defect.change(&b)
			try(version, -1, b, defect.name)
		}
		try(version, -1, newBatchOfRecords(c, messages, func(rec *kmsg.Record) { rec.OffsetDelta += rec.OffsetDelta / 2 }), "gaps in its offsets")
	}
	valid := newBatch(uncompressed, messages...)
	try(version, 2, valid, "invalid acks")
	try(firstZstdProduceVersion-1, -1, newBatch(zstdCodec, messages...), "too old a version for its codec")
	corrupt := valid
	batchDefects[0].change(&corrupt)
	try(version, 0, corrupt, "rejected without a response")

	missing := []write{{partition{p.topic, 1000}, valid}, {partition{p.topic, -1}, valid}, {partition{r.prefix + "missing", 0}, valid}}
	r.produce(-1, append([]write{{p, valid}}, missing...)...)
	r.readAll(p, "after a partial failure")
	for _, w := range missing {
		r.seek(w.partition, latest)
		for _, version := range []int16{4, r.newest(kmsg.Fetch)} {
			f := r.newFetch(w.partition, 0)
			f.version = version
			r.fetchOnce(f)
		}
		r.trim(w.partition, 0)
	}
	r.seek(p, -9)
	r.trim(p, -9)

	p.index++
	r.produce(-1, write{p, newBatch(zstdCodec, messages...)})
	old := r.newFetch(p, 0)
	old.version = firstZstdFetchVersion - 1
	r.fetchOnce(old)
}
