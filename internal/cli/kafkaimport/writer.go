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

// partitionWriter keeps each record in its partition. All runs write as the same idempotent Kafka producer, and number the
// records by what they have read back.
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
		group.Go(func() error { return w.append(ctx, partition, records, c.Partitions[partition].Copied) })
		round = round[n:]
	}
	return group.Wait()
}

func (w *partitionWriter) append(ctx context.Context, partition int32, records []incoming, sequence uint64) error {
	mark := batch.KafkaMark{ID: w.id, Sequence: uint32(sequence % batch.KafkaSequences)}
	builder := batch.Acquire(batch.Options{LargeHeaders: true, Producer: new(mark.Producer())})
	defer builder.Release()
	var codec kafkarecords.Codec
	for i := range records {
		if err := builder.AddSequenced(&records[i].Record, uint64(i+1)); err != nil {
			return err
		}
		codec = cmp.Or(codec, records[i].codec)
	}
	// The source's bytes cannot be kept, because each record has gained its origin.
	stored, err := kafkabatch.Compress(builder.Finish(), codec)
	if err == nil {
		err = w.admin.RestoreBatch(ctx, w.topic, int(partition), stored)
	}
	if status.CodeOf(err) == status.OutOfOrder {
		return nil // a batch of an earlier run came first, and the read-back will find it
	}
	return err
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
