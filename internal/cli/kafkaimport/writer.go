package kafkaimport

import (
	"cmp"
	"context"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/kafkabatch"
	"github.com/quirelog/quire/internal/format/kafkarecords"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/status"
)

// writer appends the records of a round to the destination. It may store only some of them even if it succeeds.
type writer interface {
	write(ctx context.Context, round []incoming, c *checkpoint) error
	close()
}

// partitionWriter keeps each record in its partition. Unless the records keep their offsets, all runs write as the same
// idempotent Kafka producer, and number the records by what they have read back.
type partitionWriter struct {
	admin *client.Admin
	topic string
	id    batch.ProducerID
}

// partitionWrites is the number of partitions that are written at a time.
const partitionWrites = 32

func newPartitionWriter(c *client.Client, t client.Topic) *partitionWriter {
	return &partitionWriter{c.Admin(), t.Name, producers.RandomID(xxh3.HashString128(producerName + t.ID).Bytes())}
}

func (w *partitionWriter) write(ctx context.Context, round []incoming, c *checkpoint) error {
	var group errgroup.Group
	group.SetLimit(partitionWrites)
	for len(round) > 0 {
		partition, n := round[0].partition, 1
		for n < len(round) && round[n].partition == partition {
			n++
		}
		records := round[:n]
		group.Go(func() error { return w.append(ctx, records, c) })
		round = round[n:]
	}
	return group.Wait()
}

// append writes records of one partition. If a batch of an earlier run has come first, the read-back will find that.
func (w *partitionWriter) append(ctx context.Context, records []incoming, c *checkpoint) (err error) {
	partition := records[0].partition
	p := &c.Partitions[partition]
	if c.keepsOffsets() && !p.Shifted {
		_, err = w.place(ctx, records, p.reached())
		return err
	}
	mark := batch.KafkaMark{ID: w.id, Sequence: uint32(p.Copied % batch.KafkaSequences)}
	if p.Shifted { // an added partition inherits the producers of another
		mark.ID = producers.RandomID(xxh3.Hash128Seed(w.id[:], uint64(partition)).Bytes())
	}
	encoded, err := encode(records, new(mark.Producer()), false)
	if err == nil {
		_, err = w.send(ctx, partition, encoded)
	}
	return err
}

// place writes records of one partition at their offsets, unless the first of those is taken. The partition is known to have reached
// the given offset, and the source has no record in between.
func (w *partitionWriter) place(ctx context.Context, records []incoming, reached int64) (taken bool, err error) {
	first := records[0].origin
	encoded, err := encode(records, batch.PlacedProducer(first.offset), true)
	if err == nil && first.offset-reached > batch.MaxHole {
		err = w.fill(ctx, offsetSpan{first.partition, reached, first.offset})
	}
	if err != nil {
		return false, err
	}
	return w.send(ctx, first.partition, encoded)
}

// fill makes a partition that has reached the start of a span reach its end, without records.
func (w *partitionWriter) fill(ctx context.Context, span offsetSpan) (err error) {
	for at := span.from; at < span.to && err == nil; {
		at += min(span.to-at, batch.MaxHole)
		last := batch.NewBuilder(batch.Options{Producer: batch.PlacedProducer(at - 1)})
		last.Skip(1)
		_, err = w.send(ctx, span.partition, last.Finish())
	}
	return err
}

// send appends a batch, unless its offset or sequence number is taken.
func (w *partitionWriter) send(ctx context.Context, partition int32, encoded []byte) (taken bool, err error) {
	if err = w.admin.RestoreBatch(ctx, w.topic, int(partition), encoded); status.CodeOf(err) == status.OutOfOrder {
		return true, nil
	}
	return false, err
}

// encode returns a batch with records of one partition and, if keepGaps is set, the offsets between them and their type of time.
func encode(records []incoming, producer *batch.Producer, keepGaps bool) ([]byte, error) {
	builder := batch.Acquire(batch.Options{LargeHeaders: true, Producer: producer, BrokerTime: keepGaps && records[0].brokerTime})
	defer builder.Release()
	var codec kafkarecords.Codec
	for i := range records {
		if keepGaps && i > 0 {
			builder.Skip(uint64(records[i].offset - records[i-1].offset - 1))
		}
		if err := builder.AddSequenced(&records[i].Record, uint64(i+1)); err != nil {
			return nil, err
		}
		codec = cmp.Or(codec, records[i].codec)
	}
	// The source's bytes cannot be kept, because each record has gained its origin.
	return kafkabatch.Compress(builder.Finish(), codec)
}

func (*partitionWriter) close() {}

// producerName fences the earlier runs of an import into an elastic topic.
const producerName = "quire-import-kafka"

// elasticWriter places records by their keys.
type elasticWriter struct{ producer *client.Producer }

func openElasticWriter(ctx context.Context, c *client.Client, topic string) (*elasticWriter, error) {
	// With these options, a round becomes one batch for each range.
	w := &elasticWriter{c.NewProducer(topic, client.ProducerName(producerName), client.ProducerLinger(client.MaxLinger),
		client.ProducerBatchBytes(client.MaxBatchBytes), client.ProducerMaxBuffered(1<<30))}
	if err := w.producer.Open(ctx); err != nil {
		w.close()
		return nil, err
	}
	return w, nil
}

func (w *elasticWriter) write(ctx context.Context, round []incoming, _ *checkpoint) error {
	for i := range round {
		if err := w.producer.Send(ctx, round[i].Record, nil); err != nil {
			return err
		}
	}
	return w.producer.Flush(ctx)
}

// close abandons any records in flight. The next run finds out whether they were stored.
func (w *elasticWriter) close() {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = w.producer.Close(ctx)
}
