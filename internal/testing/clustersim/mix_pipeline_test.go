//go:build simruntime

package clustersim

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/crc32"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/record"
)

const (
	acksAll = -1
	// produceVersion is the first version of Produce that allows zstd.
	produceVersion = 7
)

// pipeline is a Kafka producer without idempotence, which sends many requests before it reads a response and never retries.
// A client library would hide a fault of the broker behind its retries. The batches of one connection and partition must be
// stored in order and once, and none after one that was not stored. A response therefore also confirms the earlier batches.
type pipeline struct {
	*textClient
	m          *mix
	compressor kgo.Compressor // nil without a codec

	// These fields describe the connection sessionConn.
	sessionConn net.Conn
	session     string
	last        map[int32]int             // the number of each partition's latest record
	unconfirmed map[int32][]record.Record // by partition, in order
}

// pipelinedBatch is the content of one request.
type pipelinedBatch struct {
	partition int32
	acks      int16
	records   []record.Record
}

func (m *mix) pipelineBatches(name string, acks int16) {
	compressor, err := kgo.DefaultCompressor(chosen(m.traits, kafkaCodecs))
	m.w.must(err)
	p := &pipeline{textClient: m.w.newTextClient(name, kafkaPort), m: m, compressor: compressor}
	m.w.repeat(func(ctx context.Context) {
		p.note(p.exchange(ctx, func() error { return p.send(acks) }))
	})
}

func (p *pipeline) send(acks int16) error {
	if p.sessionConn != p.conn {
		p.sessionConn, p.session, p.last, p.unconfirmed = p.conn, p.m.newSession(), map[int32]int{}, map[int32][]record.Record{}
	}
	var batches []pipelinedBatch
	keys, batchRecords := p.m.nextKeys(), pick(1, 3, 10)
	for _, key := range keys {
		partition := p.m.kafkaPartition(key)
		if n := len(batches); n == 0 || batches[n-1].partition != partition || len(batches[n-1].records) == batchRecords {
			batches = append(batches, pipelinedBatch{partition: partition, acks: acks})
		}
		b := &batches[len(batches)-1]
		b.records = append(b.records, p.newRecord(key, partition))
	}
	if partition := batches[len(batches)-1].partition; acks == 0 {
		batches = append(batches, pipelinedBatch{partition, acksAll, []record.Record{p.newRecord(keys[len(keys)-1], partition)}})
	}
	for _, b := range batches {
		if _, err := p.conn.Write(p.encodeRequest(b)); err != nil {
			return err
		}
	}
	for _, b := range batches {
		p.unconfirmed[b.partition] = append(p.unconfirmed[b.partition], b.records...)
		if b.acks != 0 {
			if err := p.readResponse(b); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *pipeline) newRecord(key []byte, partition int32) record.Record {
	m := p.m
	r := m.newRecord(p.session, key, partition, kafkaForm)
	entry := m.writes[m.sent]
	entry.follows = p.last[partition]
	m.writes[m.sent], p.last[partition] = entry, m.sent
	return r
}

func (p *pipeline) readResponse(b pipelinedBatch) error {
	_ = p.conn.SetDeadline(time.Now().Add(requestTimeout))
	var header struct{ Size, CorrelationID int32 }
	if err := binary.Read(p.in, binary.BigEndian, &header); err != nil {
		return err
	}
	body := make([]byte, header.Size-4)
	if _, err := io.ReadFull(p.in, body); err != nil {
		return err
	}
	resp := kmsg.ProduceResponse{Version: produceVersion}
	p.w.must(resp.ReadFrom(body))
	if want := numberOf(b.records[0]); int(header.CorrelationID) != want {
		p.w.failf("kafka-responses", "%s got the response to request %d, want %d", p.name, header.CorrelationID, want)
	}
	result := resp.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(result.ErrorCode); err != nil {
		return kafkaStatus(err)
	}
	for i, r := range b.records {
		p.m.place(p.name, numberOf(r), kafkaPlace{b.partition, result.BaseOffset + int64(i)})
	}
	p.m.allWritten(p.actor, p.unconfirmed[b.partition], nil)
	delete(p.unconfirmed, b.partition)
	return nil
}

// encodeRequest returns a Produce request whose correlation ID is the number of its first record.
func (p *pipeline) encodeRequest(b pipelinedBatch) []byte {
	batch := encodeKafkaBatch(kmsg.RecordBatch{ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1}, p.compressor, b.records)
	req := kmsg.ProduceRequest{Version: produceVersion, Acks: b.acks, TimeoutMillis: int32(requestTimeout.Milliseconds())}
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic: p.m.topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: b.partition, Records: batch}},
	}}
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID(p.name)).AppendRequest(nil, &req, int32(numberOf(b.records[0])))
}

// encodeKafkaBatch completes a batch that has only its producer and attributes. compressor may be nil.
func encodeKafkaBatch(b kmsg.RecordBatch, compressor kgo.Compressor, records []record.Record) []byte {
	// These are the positions of the ends of the fields Length and CRC.
	const lengthEnd, crcEnd = 12, 21
	first := records[0].Time.UnixMilli()
	b.PartitionLeaderEpoch, b.Magic, b.FirstTimestamp, b.MaxTimestamp = -1, 2, first, first
	b.NumRecords, b.LastOffsetDelta = int32(len(records)), int32(len(records)-1)
	for i, r := range records {
		encoded := kmsg.Record{TimestampDelta64: r.Time.UnixMilli() - first, OffsetDelta: int32(i), Key: r.Key, Value: r.Value}
		for _, h := range r.Headers {
			encoded.Headers = append(encoded.Headers, kmsg.Header{Key: h.Key, Value: h.Value})
		}
		encoded.Length = int32(len(encoded.AppendTo(nil)) - 1) // a length of zero takes one byte
		b.Records, b.MaxTimestamp = encoded.AppendTo(b.Records), max(b.MaxTimestamp, r.Time.UnixMilli())
	}
	if compressor != nil {
		compressed, codec := compressor.Compress(&bytes.Buffer{}, b.Records)
		b.Records, b.Attributes = compressed, b.Attributes|int16(codec)
	}
	data := b.AppendTo(nil)
	binary.BigEndian.PutUint32(data[lengthEnd-4:], uint32(len(data)-lengthEnd))
	binary.BigEndian.PutUint32(data[crcEnd-4:], crc32.Checksum(data[crcEnd:], crc32.MakeTable(crc32.Castagnoli)))
	return data
}
