package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/kafkabatch"
	"github.com/quirelog/quire/internal/format/kafkarecords"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/internal/state/producers"
)

// A partitioned topic is restored partition by partition, so that each record keeps its partition and its Kafka offset. The
// copies that redrives have appended have no offsets, and are left out. The offsets of compacted, erased, aborted and lost records
// stay empty.

const (
	// partitionCopies is the number of partitions that are restored at a time. Each has one batch in flight.
	partitionCopies = 8
	// partitionBatchBytes is the size from which a batch is sent.
	partitionBatchBytes = 1 << 20
	// wholeBatchBytes is the uncompressed size from which a batch in the Kafka form is sent as it is. Smaller ones are combined and
	// compressed again with their codec, because each batch takes a round trip.
	wholeBatchBytes = partitionBatchBytes / 4
)

// splitsOf returns the ranges that were split to add partitions, in that order, from the first that has readable records. A restore
// repeats these splits, which keeps the records of the keys that they have moved in order for native readers.
func splitsOf(t *catalog.Topic) (splits []*catalog.Range) {
	readable := map[ident.RangeID]bool{}
	for _, p := range t.Partitions() {
		for _, link := range t.ReadableChain(p) {
			readable[link.ID] = link.UsersBeforeEnd() > link.First().UserBefore
		}
	}
	splits = slices.DeleteFunc(slices.Clone(t.Ranges), func(r *catalog.Range) bool { return r.Link == nil || !r.Sealed() })
	slices.SortFunc(splits, func(a, b *catalog.Range) int { return cmp.Compare(a.Children[0], b.Children[0]) })
	for len(splits) > 0 && !readable[splits[0].ID] {
		splits = splits[1:]
	}
	return splits
}

// layoutOf returns where the first partitions of t begin, if it has any.
func layoutOf(t *catalog.Topic) (layout client.RestoreLayout) {
	if t.Partitioned() {
		for _, p := range t.Partitions()[:int(t.Settings.Partitions)-len(splitsOf(t))] {
			layout.Hashes = append(layout.Hashes, uint64(p.KeyRange.First))
			layout.Offsets = append(layout.Offsets, t.FirstOffset(p))
		}
	}
	return layout
}

func (r *topicRestore) restorePartitions(ctx context.Context, t *catalog.Topic, unpacked *scratchBroker, c *Copy) error {
	views, err := r.finalViews(ctx, t, unpacked)
	if err != nil {
		return err
	}
	var mu sync.Mutex
	advance := func(ctx context.Context, bytes uint32) error {
		mu.Lock()
		r.progress(uint64(bytes))
		mu.Unlock()
		return r.pace.Wait(ctx, int(bytes))
	}
	admin, partitions := r.to.Client.Admin(), t.Partitions()
	next := layoutOf(t).Offsets // has an entry for each partition that exists so far
	restore := func(ctx context.Context, partition int, link *catalog.Range) error {
		if !slices.Contains(t.ReadableChain(partitions[partition]), link) {
			return nil
		}
		w := newPartitionWriter(admin, c.As, partition, next[partition], r.canSkipOffsets())
		err := r.restoreLink(ctx, t, link, views[partition], w, advance)
		mu.Lock()
		defer mu.Unlock()
		if c.Records, next[partition] = c.Records+w.records, w.next; w.shifted {
			c.Shifted = append(c.Shifted, partition)
		}
		return err
	}
	for _, parent := range splitsOf(t) {
		if err := restore(ctx, int(parent.Link.Partition), parent); err != nil {
			return err
		}
		next = append(next, 0)
		settings := client.TopicSettings{"retention-hold-bytes": strconv.FormatUint(t.Settings.RetentionHoldBytes, 10)} // or it would grow too
		if _, err := admin.AlterTopic(ctx, c.As, settings.Partitions(len(next))); err != nil {
			return err
		}
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(partitionCopies)
	for i, p := range partitions {
		group.Go(func() error { return restore(ctx, i, p) })
	}
	err = group.Wait()
	slices.Sort(c.Shifted)
	return err
}

// restoreLink copies one range of a partition, and calls advance with the size of each batch.
func (r *topicRestore) restoreLink(
	ctx context.Context, t *catalog.Topic, link *catalog.Range, view *kafkatxn.View, w *partitionWriter, advance func(context.Context, uint32) error,
) error {
	alone := *t
	alone.Ranges = []*catalog.Range{link}
	for b, err := range r.CommittedRecords(ctx, r.about, &alone, view) {
		if err != nil {
			return err
		}
		if err := errors.Join(w.copy(ctx, b, link.KafkaOffset(b.Header().UserBefore)), advance(ctx, b.Header().Size)); err != nil {
			return err
		}
	}
	if err := w.skipTo(ctx, link.KafkaOffset(link.UsersBeforeEnd())); err != nil {
		return err
	}
	return w.flush(ctx)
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
	// next is the original offset after those that have been added, and records is the number of records among them.
	next, records uint64
	// shifted is set once offsets without a record have been left out, which happens only without canSkip.
	canSkip, shifted bool
	// brokerTime is the batch.Options.BrokerTime of builder.
	brokerTime bool
}

func newPartitionWriter(admin *client.Admin, topic string, partition int, start uint64, canSkip bool) *partitionWriter {
	return &partitionWriter{
		admin: admin, topic: topic, partition: partition, next: start, canSkip: canSkip,
		mark:    batch.KafkaMark{ID: producers.RandomID(ident.NewIncarnation())},
		builder: batch.NewBuilder(batch.Options{Producer: batch.KafkaProducer()}),
	}
}

// copy adds the remaining records of a stored batch that begins at the given Kafka offset.
func (w *partitionWriter) copy(ctx context.Context, b *batch.Reader, base uint64) error {
	h := b.Header()
	stored, untouched := b.KafkaForm()
	section, compressed := batch.KafkaSectionOf(stored, h)
	if compressed && untouched && !h.Thinned && h.RawSize >= wholeBatchBytes {
		return w.copyWhole(ctx, stored, base, h.Count)
	}
	if err := w.followTimeType(ctx, h); err != nil {
		return err
	}
	for h.Kind == batch.Data && b.Next() {
		if err := w.add(ctx, *b.Record(), base+uint64(b.Record().Offset-h.Base)); err != nil {
			return err
		}
		if compressed {
			w.codec = section.Codec
		}
	}
	return b.Err()
}

// followTimeType starts another batch if the records of h have another type of time than those before them. A cluster that
// cannot skip offsets does not know that type either, and gets only the times.
func (w *partitionWriter) followTimeType(ctx context.Context, h *batch.Header) error {
	if h.Kind != batch.Data || h.Empty() || h.BrokerTime == w.brokerTime || !w.canSkip {
		return nil
	}
	err := w.flush(ctx)
	w.brokerTime = h.BrokerTime
	w.builder.Reset(batch.Options{Producer: batch.KafkaProducer(), BrokerTime: h.BrokerTime})
	return err
}

func (w *partitionWriter) copyWhole(ctx context.Context, stored []byte, base uint64, count uint32) error {
	err := w.skipTo(ctx, base)
	if err == nil {
		err = w.flush(ctx)
	}
	if err != nil {
		return err
	}
	w.next, w.records = base+uint64(count), w.records+uint64(count)
	return w.send(ctx, bytes.Clone(stored), count)
}

func (w *partitionWriter) add(ctx context.Context, v batch.View, offset uint64) error {
	if err := w.skipTo(ctx, offset); err != nil {
		return err
	}
	w.next, w.records, v.Sequence = offset+1, w.records+1, uint64(w.builder.Count())+1
	err := batch.ErrFull
	if w.builder.Size() < partitionBatchBytes {
		err = w.builder.AddView(&v)
	}
	if errors.Is(err, batch.ErrFull) {
		if v.Sequence, err = 1, w.flush(ctx); err == nil {
			err = w.builder.AddView(&v)
		}
	}
	return err
}

// skipTo leaves the offsets before the given one without records.
func (w *partitionWriter) skipTo(ctx context.Context, offset uint64) (err error) {
	if !w.canSkip && w.next < offset {
		w.next, w.shifted = offset, true
	}
	for w.next < offset && err == nil {
		if w.next += w.builder.Skip(offset - w.next); w.next < offset {
			err = w.flush(ctx)
		}
	}
	return err
}

func (w *partitionWriter) flush(ctx context.Context) error {
	count := uint32(w.builder.Covered())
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
	if w.mark.Sequence += count; w.mark.Sequence >= batch.KafkaSequences-batch.MaxHole {
		// Two holes can use up all sequence numbers, and a late retry would then pass for a new batch.
		w.mark.Epoch, w.mark.Sequence = w.mark.Epoch+1, 0
	}
	return w.admin.RestoreBatch(ctx, w.topic, w.partition, b)
}
