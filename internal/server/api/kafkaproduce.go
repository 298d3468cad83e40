package api

import (
	"cmp"
	"context"
	"sync"

	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// The limits of one Kafka batch after its conversion: the number of pieces, and their total stored size.
const (
	MaxKafkaPieces = 12
	MaxKafkaBytes  = 15 << 20
)

// KafkaBatch is a Kafka producer's batch for one partition.
type KafkaBatch struct {
	Topic     string
	Partition int32
	// ProducerID is negative if the producer is not idempotent. Sequence is the number of the first record.
	Sequence   int32
	ProducerID int64
	Epoch      int16
	// Transactional is set if the batch belongs to its producer's open transaction.
	Transactional bool
	// Numbered is set if the server has chosen ProducerID and Sequence for a producer that is not idempotent. The batch
	// fails with limit_reached if the partition has no memory to spare for that ID.
	Numbered bool
	// Pipelined must be set if an earlier batch of the producer for this partition has no outcome yet. If this batch
	// overtakes it, it fails with out_of_order.
	Pipelined bool
	// Pieces holds the records, in batches that this broker has built with batch.KafkaProducer. A retry must be cut into the same
	// pieces. Once they have been submitted, they may only be read, and only after the outcome.
	Pieces [][]byte
}

// Size returns the number of records in the batch, and their stored size.
func (b *KafkaBatch) Size() (records, bytes int) {
	for _, piece := range b.Pieces {
		h, _ := batch.ParseHeader(piece) // the broker rejects a malformed piece
		records, bytes = records+int(h.Count), bytes+len(piece)
	}
	return records, bytes
}

func (b *KafkaBatch) check() error {
	if b.ProducerID >= 0 && (b.Epoch < 0 || b.Sequence < 0) {
		return invalid("an idempotent producer's epoch and sequence must not be negative, got %d and %d", b.Epoch, b.Sequence)
	}
	if b.Transactional && b.ProducerID < 0 {
		return invalid("a transactional batch must have a producer ID, got %d", b.ProducerID)
	}
	if _, size := b.Size(); len(b.Pieces) > MaxKafkaPieces || size > MaxKafkaBytes {
		return status.New(status.BatchTooLarge, "a batch must have at most %d records and %d bytes: lower the producer's batch size",
			MaxKafkaPieces*batch.MaxRecords, MaxKafkaBytes)
	}
	return nil
}

// KafkaAppended is the outcome of a KafkaBatch.
type KafkaAppended struct {
	// Offset is the offset of the first record. A retry gets the original offset. It is -1 if a failover has separated
	// the pieces. Start is the first offset of the partition.
	Offset, Start int64
	// Millis is the time that the leader has given the records, or 0 if they have kept their own.
	Millis int64
	// Err is out_of_order for a wrong sequence number, producer_fenced for an old epoch, condition_failed if Transactional does not
	// match whether the producer has a transaction open in the partition, or any error of Log.Produce.
	Err error
}

// KafkaWriter accepts the batches of one request. It checks each topic's permission once, and waits for the quota once. It is
// not safe for concurrent use.
type KafkaWriter struct {
	k        Kafka
	finder   partitionFinder
	throttle func() error
}

// NewWriter returns a KafkaWriter. ctx is used only to wait for the quota.
func (k Kafka) NewWriter(ctx context.Context) KafkaWriter {
	return KafkaWriter{k, k.finder(MayWrite), sync.OnceValue(func() error { return k.throttle(ctx, Write) })}
}

// Admit waits for the quota in advance, and returns an error if the client may not write now.
func (w KafkaWriter) Admit() error { return w.throttle() }

// Accept checks a batch and charges it to the client's quota. It returns the partition to append it to.
func (w KafkaWriter) Accept(b *KafkaBatch) (KafkaTarget, error) {
	p, err := w.finder.find(b.Topic, b.Partition)
	if err == nil {
		err = cmp.Or(b.check(), w.throttle())
	}
	if err == nil {
		if err = p.Prepare(b.Pieces); err != nil {
			// If an older node has just joined, the retry is converted to a form that it can read.
			err = status.New(status.Unavailable, "%s", err.Error())
		}
	}
	for i := 0; err == nil && i < len(b.Pieces); i++ {
		w.k.s.chargeBatch(b.Pieces[i])
	}
	return KafkaTarget{w.k, p}, err
}

// KafkaTarget is the partition of an accepted batch.
type KafkaTarget struct {
	k Kafka
	p topics.Partition
}

// Append submits the batch, or a copy of it after an attempt has failed. done is called exactly once, from any goroutine, and
// must return quickly.
func (t KafkaTarget) Append(b KafkaBatch, done func(KafkaAppended)) {
	if err := t.mark(&b); err != nil {
		done(KafkaAppended{Offset: -1, Err: err})
		return
	}
	timed := len(b.Pieces) > 0 && batch.HasBrokerTime(b.Pieces[0])
	t.p.AppendConverted(b.Pieces, func(res AppendResult, err error) {
		if err != nil {
			res.KafkaOffset = -1
		}
		if err != nil || !timed {
			res.AppendTime = 0
		}
		done(KafkaAppended{Offset: res.KafkaOffset, Start: t.p.Start(), Millis: int64(res.AppendTime / 1000), Err: err})
	})
}

// mark writes the producer and the sequence numbers into the pieces of a batch.
func (t KafkaTarget) mark(b *KafkaBatch) error {
	var mark batch.KafkaMark
	if b.ProducerID >= 0 {
		mark = batch.KafkaMark{
			ID: t.p.ProducerID(b.ProducerID, t.k.s.who.Name), Epoch: uint16(b.Epoch), Sequence: uint32(b.Sequence),
			Continues: b.Pipelined, Transactional: b.Transactional,
		}
	}
	if b.Numbered {
		mark.Epoch = batch.BrokerEpoch
	}
	for _, piece := range b.Pieces {
		h, err := batch.ParseHeader(piece)
		if err == nil {
			mark.WantsTime = h.BrokerTime
			err = new(mark.Producer()).Rewrite(piece)
		}
		if err != nil {
			return leader.InvalidBatch(err)
		}
		mark.Sequence, mark.Continues = (mark.Sequence+h.Count)%batch.KafkaSequences, true
	}
	return nil
}
