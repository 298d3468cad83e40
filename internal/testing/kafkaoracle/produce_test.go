//go:build oracle

package kafkaoracle

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// firstProduceVersion is the first with record batches, and firstZstdProduceVersion the first that allows zstd.
const firstProduceVersion, firstZstdProduceVersion = 3, 7

// write is a batch for a partition.
type write struct {
	partition
	batch batch
}

func produceRequest(s *side, version, acks int16, writes ...write) *kmsg.ProduceRequest {
	req := &kmsg.ProduceRequest{Version: version, Acks: acks, TimeoutMillis: requestTimeoutMillis}
	for _, w := range writes {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != w.topic {
			req.Topics = append(req.Topics, kmsg.ProduceRequestTopic{Topic: w.topic})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: w.index, Records: w.batch.encode(s)})
	}
	return req
}

// produce sends one request in a version that allows its codecs.
func (r *run) produce(acks int16, writes ...write) outcome {
	r.t.Helper()
	least := int16(firstProduceVersion)
	for _, w := range writes {
		if w.batch.Attributes&7 == zstdCodec.number {
			least = firstZstdProduceVersion
		}
	}
	return r.produceVersion(r.version(kmsg.Produce, least), acks, writes...)
}

func (r *run) produceVersion(version, acks int16, writes ...write) outcome {
	r.t.Helper()
	var parts []string
	for _, w := range writes {
		parts = append(parts, fmt.Sprint(w.partition, ": ", w.batch.description))
	}
	description := fmt.Sprintf("Produce v%d: acks=%d, %s", version, acks, strings.Join(parts, "; "))
	return r.compare(description, func(s *side) facts {
		req := produceRequest(s, version, acks, writes...)
		if acks != 0 {
			return s.factsOf(call[kmsg.Response](s, req))
		}
		// There is no response, but a broker handles the requests of a connection in order.
		check(s.conn().send(req))
		s.offset(writes[0].partition, latest) // after an error, Quire answers what it has read before it closes the connection
		ends := facts{}
		for _, w := range writes {
			ends[fmt.Sprint("end of ", w.partition)] = fmt.Sprint(s.offset(w.partition, latest))
		}
		return ends
	})
}

// producer is an idempotent producer.
type producer struct {
	index int
	epoch int16
	// sent has the batches of this epoch that each partition has stored.
	sent map[partition][]batch
}

func (r *run) newProducer() *producer {
	req := &kmsg.InitProducerIDRequest{Version: r.version(kmsg.InitProducerID, 0), ProducerID: -1, ProducerEpoch: -1}
	for _, s := range r.sides() {
		r.prepare(s, func() {
			await(r.t, "a producer ID from "+s.name, func() bool { // Kafka allocates the first ones on demand
				resp := call[*kmsg.InitProducerIDResponse](s, req)
				if resp.ErrorCode == 0 {
					s.producerIDs = append(s.producerIDs, resp.ProducerID)
				}
				return resp.ErrorCode == 0
			})
		})
	}
	return &producer{index: len(r.kafka.producerIDs) - 1, sent: map[partition][]batch{}}
}

func (p *producer) nextSequence(at partition) int32 {
	sent := p.sent[at]
	if len(sent) == 0 {
		return 0
	}
	return sent[len(sent)-1].FirstSequence + sent[len(sent)-1].NumRecords
}

// number returns b as a batch of this producer.
func (p *producer) number(b batch, epoch int16, sequence int32) batch {
	b.producer, b.ProducerEpoch, b.FirstSequence = p.index, epoch, sequence
	b.description += fmt.Sprintf(", producer %d, epoch %d, sequence %d", p.index, epoch, sequence)
	return b
}

// next returns b as the producer's next batch for a partition.
func (p *producer) next(at partition, b batch) write {
	b = p.number(b, p.epoch, p.nextSequence(at))
	p.sent[at] = append(p.sent[at], b)
	return write{at, b}
}
