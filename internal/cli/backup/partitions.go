package backup

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/kafkabatch"
	"github.com/quirelog/quire/internal/format/kafkarecords"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/producers"
)

// A partitioned topic is restored partition by partition, so that each record keeps its partition and its Kafka offset. The
// copies that redrives have appended have no offsets, and are left out.

const (
	// partitionCopies is the number of partitions that are restored at a time. Each has one batch in flight.
	partitionCopies = 8
	// partitionBatchBytes is the size from which a batch is sent.
	partitionBatchBytes = 1 << 20
	// wholeBatchBytes is the uncompressed size from which a batch in the Kafka form is sent as it is. Smaller ones are combined and
	// compressed again with their codec, because each batch takes a round trip.
	wholeBatchBytes = partitionBatchBytes / 4
)

// layoutOf returns where the partitions of t begin, if it has any.
func layoutOf(t *catalog.Topic) (layout client.RestoreLayout) {
	if t.Partitioned() {
		for _, p := range t.Partitions() {
			layout.Hashes = append(layout.Hashes, uint64(p.KeyRange.First))
			layout.Offsets = append(layout.Offsets, p.First().UserBefore)
		}
	}
	return layout
}

func (r *topicRestore) restorePartitions(ctx context.Context, t *catalog.Topic, c *Copy) error {
	var mu sync.Mutex
	advance := func(ctx context.Context, bytes uint32) error {
		mu.Lock()
		r.progress(uint64(bytes))
		mu.Unlock()
		return r.pace.Wait(ctx, int(bytes))
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(partitionCopies)
	for i, p := range t.Partitions() {
		group.Go(func() error {
			alone := *t
			alone.Ranges = []*catalog.Range{p}
			w := newPartitionWriter(r.to.Client.Admin(), c.As, i, p.First().UserBefore)
			for b, err := range r.Records(ctx, r.about, &alone) {
				if err != nil {
					return err
				}
				if err := errors.Join(w.copy(ctx, b), advance(ctx, b.Header().Size)); err != nil {
					return err
				}
			}
			err := w.flush(ctx)
			mu.Lock()
			defer mu.Unlock()
			if c.Records += w.next - p.First().UserBefore; w.shifted {
				c.Shifted = append(c.Shifted, i)
			}
			return err
		})
	}
	err := group.Wait()
	slices.Sort(c.Shifted)
	return err
}

// partitionWriter appends records to one partition, as an idempotent Kafka producer would.
type partitionWriter struct {
	admin     *client.Admin
	topic     string
	partition int
	mark      batch.KafkaMark
	builder   *batch.Builder
	// codec is that of the last record in builder that a Kafka producer had compressed, if there is one.
	codec kafkarecords.Codec
	// next is the offset that the next record will get. shifted is set once that has differed from a record's original offset.
	next    uint64
	shifted bool
}

func newPartitionWriter(admin *client.Admin, topic string, partition int, start uint64) *partitionWriter {
	return &partitionWriter{
		admin: admin, topic: topic, partition: partition, next: start, mark: batch.KafkaMark{ID: producers.RandomID(ident.NewIncarnation())},
		builder: batch.NewBuilder(batch.Options{Producer: batch.KafkaProducer()}),
	}
}

// copy adds the remaining records of a stored batch.
func (w *partitionWriter) copy(ctx context.Context, b *batch.Reader) error {
	h := b.Header()
	stored, untouched := b.KafkaForm()
	section, compressed := batch.KafkaSectionOf(stored, h)
	if compressed && untouched && h.RawSize >= wholeBatchBytes {
		if err := w.flush(ctx); err != nil {
			return err
		}
		w.shifted, w.next = w.shifted || h.UserBefore != w.next, w.next+uint64(h.Count)
		return w.send(ctx, bytes.Clone(stored), h.Count)
	}
	for ; h.Kind == batch.Data && b.Next(); w.next++ {
		v := *b.Record()
		w.shifted = w.shifted || h.UserBefore+uint64(v.Offset-h.Base) != w.next
		v.Sequence = uint64(w.builder.Count()) + 1
		err := batch.ErrFull
		if w.builder.Size() < partitionBatchBytes {
			err = w.builder.AddView(&v)
		}
		if errors.Is(err, batch.ErrFull) {
			if v.Sequence, err = 1, w.flush(ctx); err == nil {
				err = w.builder.AddView(&v)
			}
		}
		if err != nil {
			return err
		}
		if compressed {
			w.codec = section.Codec
		}
	}
	return b.Err()
}

func (w *partitionWriter) flush(ctx context.Context) error {
	count := uint32(w.builder.Count())
	if count == 0 {
		return nil
	}
	b, err := kafkabatch.Compress(w.builder.Finish(), w.codec)
	if w.codec = kafkarecords.None; err != nil {
		return err
	}
	return w.send(ctx, b, count)
}

func (w *partitionWriter) send(ctx context.Context, b []byte, count uint32) error {
	if err := new(w.mark.Producer()).Rewrite(b); err != nil {
		return err
	}
	w.mark.Sequence = (w.mark.Sequence + count) % batch.KafkaSequences
	return w.admin.RestoreBatch(ctx, w.topic, w.partition, b)
}
