package batch

import "github.com/quirelog/quire/internal/base/keyspace"

// KafkaMark identifies a batch that was converted from a Kafka producer's. Such a batch belongs to the range that the producer
// chose, whatever its keys are. A Kafka batch that exceeds the limits of one batch becomes several pieces.
//
// The mark is stored in the producer fields, because released readers reject an unknown attribute. FORMAT.md has the layout.
type KafkaMark struct {
	// ID is zero if the producer is not idempotent.
	ID    ProducerID
	Epoch uint16
	// Sequence is Kafka's sequence number of the first record. It is below KafkaSequences.
	Sequence uint32
	// Continues is set if the producer's preceding batch or piece was still in flight. This one is then rejected by a range
	// that does not know the producer.
	Continues bool
	// Transactional is set if the records count only once their transaction has been committed.
	Transactional bool
	// WantsTime asks the leader to call SetTime. A restore or an import leaves it unset, and so keeps the original times.
	WantsTime bool
}

// transactionalBit stores KafkaMark.Transactional in the session.
const transactionalBit = 1 << 48

// wantsTimeBit stores KafkaMark.WantsTime in the session.
const wantsTimeBit = 1 << 56

// KafkaSequences is the number of Kafka's sequence numbers, after which they start again at 0.
const KafkaSequences = 1 << 31

// BrokerEpoch is the epoch of batches that a broker has numbered for a producer that is not idempotent. Kafka's epochs are
// signed, so no client can send it.
const BrokerEpoch = 1<<16 - 1

// kafkaKeyRange distinguishes a mark from the fields of a native producer, whose keys must hash into the key range.
var kafkaKeyRange = keyspace.KeyRange{First: 0x6b61666b61, Last: 0x6b61666b61}

// KafkaProducer returns the Options.Producer with which a piece is built. Its records must be numbered from 1.
// Producer.Rewrite can then set any mark.
func KafkaProducer() *Producer { return new(KafkaMark{}.Producer()) }

// Idempotent reports whether the batch is deduplicated.
func (m KafkaMark) Idempotent() bool { return m.ID != ProducerID{} }

// Producer returns the producer fields that store the mark.
func (m KafkaMark) Producer() Producer {
	session := uint64(m.Epoch)<<32 | uint64(m.Sequence%KafkaSequences)
	if m.Continues {
		session |= KafkaSequences
	}
	if m.Transactional {
		session |= transactionalBit
	}
	if m.WantsTime {
		session |= wantsTimeBit
	}
	return Producer{ID: m.ID, Session: session, First: 1, KeyRange: kafkaKeyRange}
}

// KafkaMarkOf returns the mark that producer fields store, and reports whether they store one.
func KafkaMarkOf(p *Producer) (KafkaMark, bool) {
	return KafkaMark{
		ID: p.ID, Epoch: uint16(p.Session >> 32), Sequence: uint32(p.Session % KafkaSequences), Continues: p.Session&KafkaSequences != 0,
		Transactional: p.Session&(transactionalBit|placedBit) == transactionalBit,
		WantsTime:     p.Session&(wantsTimeBit|placedBit) == wantsTimeBit,
	}, p.KeyRange == kafkaKeyRange
}
